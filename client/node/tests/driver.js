// The client for the conformance suite, whose conftest.py describes the commands.
// It uses only the public interface.

import { once } from "node:events";
import { appendFileSync, openSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import {
  CallsignError, Client, Closed, LeadershipLost, NotFound, OutcomeUnknown, Unavailable,
} from "callsign";

/** @import { Entry, Leadership } from "callsign" */

// Node.js makes its own descriptor non-blocking, but a slow reader must stall the driver.
const OUTPUT = openSync("/dev/stdout", "a");
const WORK_PERIOD_MS = 20;
const WRITE_TIMEOUT_MS = 300_000; // of the client, so that the limit of each line ends its call

const [command, ...words] = process.argv.slice(2);
const timeout = Number(process.env.DRIVER_TIMEOUT_MS ?? 5000);

/** Blocks while the output is full, as a slow handler does. @param {unknown[]} parts */
function say(...parts) {
  appendFileSync(OUTPUT, `${parts.join(" ")}\n`);
}

async function* readLines() {
  for await (const line of createInterface({ input: process.stdin })) yield line.split(" ");
}

/** @param {AbortSignal} signal */
async function aborted(signal) {
  if (!signal.aborted) await once(signal, "abort");
}

/** @param {Entry} entry */
function describe(entry) {
  return `${entry.nodeId} ${entry.processId} ${entry.revision}`;
}

/** @param {unknown} error */
function describeFailure(error) {
  if (!(error instanceof CallsignError)) throw error;
  if (error instanceof NotFound) return "not_found";
  if (!(error instanceof Unavailable || error instanceof OutcomeUnknown)) {
    return `refused ${error.code}`;
  }
  console.error(error.message);
  return error instanceof Unavailable ? "unavailable" : "unknown";
}

/** @param {Client} client */
async function watch(client) {
  for await (const { kind, entry, revision } of client.watch(words[0])) {
    if (!entry) say(kind);
    else say(kind, entry.name, kind === "put" ? describe(entry) : revision);
  }
}

/** @param {Client} client */
async function runSession(client) {
  const [ttl, address, zone] = words;
  let cancel = new AbortController();
  process.on("SIGUSR1", () => cancel.abort());
  await using session = await client.session({
    ttl: Number(ttl), address, attributes: { zone }, onLost: (name) => say("lost", name),
  });
  say("node", session.nodeId);
  for await (const [verb, name, processId, condition] of readLines()) {
    cancel = new AbortController();
    const { signal } = cancel;
    try {
      if (verb === "remove") await session.remove(name, { signal });
      else await session.put(name, BigInt(processId), { ifAbsent: Boolean(condition), signal });
      say("ok");
    } catch (error) {
      say(signal.aborted ? "cancelled" : describeFailure(error));
    }
  }
}

/** @param {Client} client */
async function runWrites(client) {
  say("ready");
  for await (const line of readLines()) {
    const [verb, name, content] = line;
    const signal = AbortSignal.timeout(Number(line.at(-1)));
    try {
      if (verb === "put") await client.put(name, 1, BigInt(content), { signal });
      else if (verb === "set") await client.setValue(name, content, { signal });
      else await client.remove(name, { signal });
      say("ok");
    } catch (error) {
      say(error === signal.reason ? "unavailable" : describeFailure(error));
    }
  }
}

/** @param {Leadership} leadership */
async function workInSteps({ token, isLeading }) {
  for (let moment = process.hrtime.bigint(); isLeading(); moment = process.hrtime.bigint()) {
    say("work", token, moment);
    await sleep(WORK_PERIOD_MS);
  }
}

/** @param {Client} client */
async function elect(client) {
  process.once("SIGTERM", () => client.close());
  for (;;) {
    try {
      await client.lead(words[0], workInSteps, { ttl: Number(words[1]) });
    } catch (error) {
      if (error instanceof Closed) return;
      if (!(error instanceof LeadershipLost)) throw error;
    }
  }
}

/** @param {string} name @param {Leadership} leadership */
async function holdUntilLost(name, leadership) {
  say("held", name, leadership.token, process.hrtime.bigint());
  await aborted(leadership.signal);
  if (leadership.cause === "closed" || leadership.cause === "released") return;
  say("lost", name, process.hrtime.bigint(), leadership.cause);
}

/** @param {Client} client */
async function runLead(client) {
  say("ready");
  for await (const [, name] of readLines()) {
    try {
      await client.lead(name, (one) => holdUntilLost(name, one), { ttl: Number(words[0]) });
    } catch (error) {
      if (!(error instanceof LeadershipLost)) say("failed", name, error);
    }
  }
}

/** A call of lead whose work returns only at end(). */
class Lock {
  /** @type {Leadership | undefined} */
  leadership;
  #ended = new AbortController();
  #result;

  /** @param {Client} client @param {string} name */
  constructor(client, name) {
    const { signal } = this.#ended;
    const work = async (/** @type {Leadership} */ leadership) => {
      this.leadership = leadership;
      await holdUntilLost(name, leadership);
      await aborted(signal);
    };
    this.#result = client.lead(name, work, { ttl: Number(words[0]), signal }).catch((error) => {
      if (!signal.aborted) say("failed", name, error);
    });
  }

  async end() {
    this.#ended.abort();
    await this.#result;
  }
}

/** @param {Client} client */
async function runLocks(client) {
  /** @type {Map<string, Lock>} */
  const locks = new Map();
  say("ready");
  for await (const [verb, name, text] of readLines()) {
    const lock = locks.get(name);
    if (verb === "lock") {
      locks.set(name, new Lock(client, name));
    } else if (verb === "save") {
      lock?.leadership?.setValue(name, text)
        .then(() => say("saved", name), (error) => say("unsaved", name, error));
    } else if (verb === "load") {
      client.getValue(name).then((value) => say("loaded", name, value.revision, value.data),
        (error) => say("unloaded", name, error));
    } else {
      lock?.end().then(() => say(verb === "cancel" ? "cancelled" : "released", name));
    }
  }
  await Promise.all(locks.values().map((lock) => lock.end()));
}

/** @type {Record<string, (client: Client) => Promise<void>>} */
const COMMANDS = {
  async put(client) {
    const [name, nodeId, processId, condition] = words;
    const conditions = { ifAbsent: Boolean(condition) };
    say("ok", describe(await client.put(name, BigInt(nodeId), BigInt(processId), conditions)));
  },
  async get(client) {
    say("ok", describe(await client.get(words[0])));
  },
  async remove(client) {
    await client.remove(words[0]);
    say("ok");
  },
  async list(client) {
    say("ok", (await client.list(words[0])).length);
  },
  watch,
  elect,
  session: runSession,
  writes: runWrites,
  lead: runLead,
  locks: runLocks,
};

try {
  await using client = new Client({ timeout: command === "writes" ? WRITE_TIMEOUT_MS : timeout });
  await COMMANDS[command](client);
} catch (error) {
  say(describeFailure(error));
}
