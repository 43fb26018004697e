// A lock with its own deadline: npm install consul; node lock.mjs KEY
//
// A frozen gateway sends no error, so a holder must not wait for one. A session lasts at least its
// TTL after a successful renewal was sent. The holder counts from that moment, on its own clock.
import os from "node:os";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import Consul from "consul";

const TTL_S = 10;
const RETRY_MS = 1000;

// Seconds. Unlike performance.now(), this clock continues while a Linux host is suspended.
const now = os.uptime;

class Session {
  #consul;
  #deadline;
  #heldKey;

  static async create(consul) {
    const sent = now();
    const { ID } = await consul.session.create({ ttl: `${TTL_S}s` });
    return new Session(consul, ID, sent + TTL_S);
  }

  constructor(consul, id, deadline) {
    this.id = id;
    this.#consul = consul;
    this.#deadline = deadline;
    this.#keepRenewing();
  }

  // Once false, it stays false.
  isValid() {
    return now() < this.#deadline;
  }

  // A session outlives its lock if the key is deleted or released by another client.
  async #hasLostKey() {
    if (this.#heldKey === undefined) return false;
    const entry = await this.#consul.kv.get({ key: this.#heldKey, consistent: true });
    return entry?.Session !== this.id;
  }

  async #keepRenewing() {
    while (this.isValid()) {
      const sent = now();
      try {
        await this.#consul.session.renew(this.id);
        if (await this.#hasLostKey()) this.#deadline = 0;
        if (this.isValid()) this.#deadline = sent + TTL_S;
      } catch (error) {
        if (error.statusCode === 404) this.#deadline = 0;
        console.error(`cannot renew the session: ${error.message}`);
      }
      await sleep(RETRY_MS);
    }
  }

  async acquire(key) {
    while (this.isValid()) {
      try {
        if (await this.#consul.kv.set({ key, value: os.hostname(), acquire: this.id })) {
          this.#heldKey = key;
          return;
        }
      } catch (error) {
        console.error(`cannot acquire ${key}: ${error.message}`);
      }
      await sleep(RETRY_MS);
    }
    throw new Error(`the session ended while it waited for ${key}`);
  }

  // A release spares the successor the lock delay. If it fails, the session expires.
  async close(key) {
    this.#deadline = 0;
    try {
      await this.#consul.kv.set({ key, value: "", release: this.id });
      await this.#consul.session.destroy(this.id);
    } catch (error) {
      console.error(`cannot release ${key}: ${error.message}`);
    }
  }
}

// Your work goes here. A step must be much shorter than the lock delay, which is 15 s.
async function doOneStep() {
  console.log(`working at ${Date.now()}`);
  await sleep(200);
}

const key = process.argv[2] ?? "job"; // never delete it: that frees the lock immediately
const address = process.env.CONSUL_HTTP_ADDR ?? "127.0.0.1:8500";
const consul = new Consul({ baseUrl: `http://${address}/v1`, timeout: 5000 });

const session = await Session.create(consul);
await session.acquire(key);

let stopping = false;
process.once("SIGTERM", () => (stopping = true));
while (session.isValid() && !stopping) {
  await doOneStep();
}
if (!stopping) {
  console.error("lost the lock");
  process.exitCode = 1; // for a supervisor, which starts it again
}
await session.close(key);
consul.destroy();
