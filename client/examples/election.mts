// An election over HTTP, without dependencies: node election.mts [NAME]
//
// Node.js 26 or later runs this file without compiling. The numbered steps are those of
// docs/election-over-http.md. It reads these variables:
//
//   CALLSIGN_ENDPOINTS    the addresses or URLs of all replicas, separated by commas
//   CALLSIGN_TOKEN_FILE   a file with an access token
//   CALLSIGN_CA           a PEM file with the certificates of a private CA
//   CALLSIGN_HOLDER_HOST  the name of the machine, if this program runs in a container
//
// Both files may be replaced while it runs.
import { randomInt, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { hostname, uptime } from "node:os";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const ENV_ID = 1;
const TTL_MS = 10_000;
const WAIT_S = 2; // for the lock, in one request
const RETRY_MS = 250;
const RESTORE_JUMP = 500_000_000; // revisions

// Your work goes here. A step must end within a quarter of the TTL. Send the fencing token with
// every change to a database, which must refuse lower ones.
async function doOneStep(name: string, token: number): Promise<void> {
  console.log(`work ${name} ${token}`); // for `callsign sandbox drill`
  await sleep(200);
}

// Unlike performance.now(), this clock continues while a Linux host is suspended.
function nowMs(): number {
  return uptime() * 1000;
}

function holderHost(): string {
  const given = process.env.CALLSIGN_HOLDER_HOST ?? "";
  return /^[!-~]{1,128}$/.test(given) ? given : hostname();
}

function randomId(): number {
  return randomInt(1, 2 ** 48);
}

function parseToken(content: string): string {
  if (!/^[!-~]+$/.test(content)) throw new Error("the file must contain one token");
  return content;
}

// The module https would silently ignore an incomplete certificate.
function parseCertificates(content: string): string[] {
  const blocks = content.match(/-----BEGIN CERTIFICATE-----[^-]*(-----END CERTIFICATE-----)?/g);
  if (!blocks) throw new Error("the file must contain a certificate");
  return blocks.map((block) => new X509Certificate(block).toString());
}

/** The last valid content of the file that a variable names. It must be valid at the start. */
class FollowedFile<Value> {
  readonly #path: string;
  readonly #parse: (content: string) => Value;
  readonly #isFollowed: boolean;
  #content?: string;
  #value?: Value;

  constructor(variable: string, parse: (content: string) => Value) {
    this.#path = process.env[variable] ?? "";
    this.#parse = parse;
    this.#isFollowed = this.#path !== "" && statSync(this.#path).isFile(); // not a pipe
    if (this.#path !== "") this.#read();
  }

  get(): Value | undefined {
    try {
      if (this.#isFollowed) this.#read();
    } catch (error) {
      console.error(`keeping the former content of ${this.#path}: ${String(error)}`);
    }
    return this.#value;
  }

  #read(): void {
    const latest = readFileSync(this.#path, "utf8").trim(); // also removes a BOM
    if (latest === this.#content) return;
    this.#value = this.#parse(latest);
    this.#content = latest;
  }
}

// Returns the headers that tell `callsign ps` and `callsign history` how the work ended.
function outcome(result: string, reason: string, durationMs: number): Record<string, string> {
  return {
    "Callsign-Outcome": result,
    "Callsign-Reason": reason.replace(/[^ -~]/g, "?"),
    "Callsign-Duration-Ms": String(Math.floor(durationMs)),
  };
}

function toUrl(endpoint: string): string {
  const scheme = process.env.CALLSIGN_CA ? "https://" : "http://";
  return endpoint.includes("://") ? endpoint : scheme + endpoint.trim();
}

type Extras = { body?: object; waitS?: number; headers?: Record<string, string> };
type Reply<Body> =
  | { kind: "ok"; body: Body; revision: number }
  | { kind: "no lease" }
  | { kind: "failed" };
type Heartbeat = { ttl_ms: number; locks?: { tokens: number } };
type Ticket =
  | { state: "held"; token: number }
  | { state: "waiting" | "lost" }
  | { state: "refused"; code: string };

/** Sends requests to one replica until it fails, and then to the next. */
class Cluster {
  readonly #endpoints = (process.env.CALLSIGN_ENDPOINTS || "127.0.0.1:8101").split(",").map(toUrl);
  readonly #tokenFile = new FollowedFile("CALLSIGN_TOKEN_FILE", parseToken);
  readonly #caFile = new FollowedFile("CALLSIGN_CA", parseCertificates);
  #current = randomInt(this.#endpoints.length);

  /** Tries once. It pauses after a failure, so the caller can retry immediately. */
  async send<Body>(method: string, path: string, extras: Extras = {}): Promise<Reply<Body>> {
    const { body, waitS = 0 } = extras;
    const used = this.#current;
    const url = new URL(path, this.#endpoints[used]);
    const signal = AbortSignal.timeout(Math.round(TTL_MS / 6) + waitS * 1000);
    const headers = { ...extras.headers };
    const accessToken = this.#tokenFile.get();
    if (accessToken) headers.Authorization = `Bearer ${accessToken}`;
    try {
      return await this.#exchange<Body>(url, { method, signal, headers }, body);
    } catch (error) {
      console.error(`${method} ${url.href}: ${signal.aborted ? "timed out" : String(error)}`);
      if (this.#current === used) this.#current = (used + 1) % this.#endpoints.length;
      await sleep(RETRY_MS);
      return { kind: "failed" };
    }
  }

  // fetch() has no option for a private CA.
  async #exchange<Body>(url: URL, init: http.RequestOptions, body?: object): Promise<Reply<Body>> {
    const transport = url.protocol === "https:" ? https : http;
    const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
      const request = transport.request(url, { ...init, ca: this.#caFile.get() }, resolve);
      request.on("error", reject);
      request.end(JSON.stringify(body));
    });
    const content = await text(response);
    if (response.statusCode === 404 && content.includes('"node_not_found"')) {
      return { kind: "no lease" };
    }
    if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${content.trim()}`);
    const revision = Number(response.headers["callsign-revision"]);
    return { kind: "ok", body: JSON.parse(content) as Body, revision };
  }
}

/** Notices a rebuilt or restored cluster, which may not know a holder that is still working. */
class RebuildGuard {
  #revision?: number;
  #safeFromMs = 0;

  onHeartbeat(revision: number): void {
    const hasFallen = this.#revision !== undefined && revision < this.#revision;
    if (hasFallen || this.#isJump(revision)) this.#safeFromMs = nowMs() + TTL_MS;
    this.#revision = revision;
  }

  onGrant(token: number): void {
    if (this.#isJump(token)) this.#safeFromMs = nowMs() + TTL_MS;
  }

  isSafe(): boolean {
    return nowMs() >= this.#safeFromMs;
  }

  #isJump(revision: number): boolean {
    return this.#revision !== undefined && revision - this.#revision >= RESTORE_JUMP;
  }
}

const name = process.argv[2] ?? "scheduler";
const cluster = new Cluster();
const rebuildGuard = new RebuildGuard();
let isStopping = false;

/** One attempt to win and hold the name, with its own lease. */
class Attempt {
  readonly #nodeId = randomId();
  readonly #nodePath = `/api/nodes/${this.#nodeId}`;
  #ttlMs = TTL_MS;
  #renewedMs = nowMs(); // when the last successful renewal was sent
  #deadlineMs = this.#renewedMs + TTL_MS;
  #token?: number;
  #isDismissed = false; // the name was moved, paused or removed
  #outcome = outcome("stopped", "", 0); // if no work begins

  async run(): Promise<void> {
    try {
      await this.#takeLease();
      await this.#renew(); // reveals a rebuilt cluster before any work begins
      void this.#keepRenewing();
      const token = await this.#acquire();
      if (token !== undefined) await this.#work(token);
    } finally {
      await this.#release();
    }
  }

  #remainingMs(): number {
    return this.#deadlineMs - nowMs();
  }

  // Once false, it stays false.
  #isActive(): boolean {
    return !isStopping && !this.#isDismissed && !this.#hasLapsed();
  }

  // Leaves time for the last step of the work.
  #hasLapsed(): boolean {
    return this.#remainingMs() <= this.#ttlMs / 4;
  }

  #giveUp(): void {
    this.#deadlineMs = 0;
  }

  // Step 1
  async #takeLease(): Promise<void> {
    const attributes = {
      "callsign.lead": "1",
      "callsign.host": holderHost(),
      "callsign.pid": String(process.pid),
    };
    const body = { ttl_ms: TTL_MS, attributes };
    while (this.#isActive()) {
      const reply = await cluster.send("PUT", this.#nodePath, { body });
      if (reply.kind === "ok") return;
    }
  }

  // Step 2
  async #keepRenewing(): Promise<void> {
    while (this.#isActive()) {
      await sleep(this.#ttlMs / 6, undefined, { ref: false });
      await this.#renew();
    }
  }

  async #renew(): Promise<void> {
    while (this.#isActive()) {
      const sentMs = nowMs();
      const hadWon = this.#token !== undefined;
      const reply = await cluster.send<Heartbeat>("POST", `${this.#nodePath}/heartbeat`);
      if (reply.kind === "no lease") this.#giveUp();
      if (reply.kind !== "ok" || !this.#isActive()) continue;

      rebuildGuard.onHeartbeat(reply.revision);
      if (this.#token === undefined || this.#token === reply.body.locks?.tokens) {
        this.#ttlMs = Math.min(this.#ttlMs, reply.body.ttl_ms);
        this.#renewedMs = sentMs;
        this.#deadlineMs = sentMs + this.#ttlMs;
      } else if (hadWon) {
        this.#isDismissed = true;
      }
      return;
    }
  }

  // Step 3. Returns the fencing token, unless the attempt ends first.
  async #acquire(): Promise<number | undefined> {
    const path = `/api/locks?wait=${WAIT_S}&env_id=${ENV_ID}`;
    const body = { node_id: this.#nodeId, acquire: [{ name, process_id: randomId() }] };
    const extras = { body, waitS: WAIT_S };
    while (this.#isActive()) {
      const reply = await cluster.send<{ acquire: [Ticket] }>("POST", path, extras);
      if (reply.kind !== "ok") continue;

      const [ticket] = reply.body.acquire;
      switch (ticket.state) {
        case "held":
          rebuildGuard.onGrant(ticket.token);
          this.#token = ticket.token;
          return ticket.token;
        case "waiting":
          break;
        case "lost":
          this.#giveUp();
          break;
        case "refused":
          console.error(`cannot acquire ${name}: ${ticket.code}`);
          await sleep(WAIT_S * 1000);
      }
    }
    return undefined;
  }

  #mayBegin(): boolean {
    return this.#remainingMs() >= this.#ttlMs / 2 && rebuildGuard.isSafe();
  }

  async #work(token: number): Promise<void> {
    while (this.#isActive() && !this.#mayBegin()) await sleep(RETRY_MS);
    if (!this.#isActive()) return;

    const beganMs = nowMs();
    try {
      while (this.#isActive()) await doOneStep(name, token);
      this.#outcome = this.#outcomeOfStop(beganMs);
    } catch (error) {
      // Report only the type, because the message may contain secrets.
      const type = error instanceof Error ? error.constructor.name : typeof error;
      this.#outcome = outcome("failed", type, this.#workedMs(beganMs));
      throw error;
    }
    console.error(`giving up ${name}`);
  }

  #outcomeOfStop(beganMs: number): Record<string, string> {
    if (this.#hasLapsed() && !this.#isDismissed) {
      return outcome("failed", "lease not renewed", this.#workedMs(beganMs));
    }
    return outcome("stopped", "", this.#workedMs(beganMs));
  }

  // After a lapse, the process may have been suspended since its last renewal.
  #workedMs(beganMs: number): number {
    const endedMs = this.#hasLapsed() ? this.#renewedMs : nowMs();
    return Math.max(0, endedMs - beganMs);
  }

  // Step 4. If it fails, the lease expires by itself.
  async #release(): Promise<void> {
    this.#giveUp();
    const untilMs = nowMs() + TTL_MS / 2;
    while (nowMs() < untilMs) {
      const reply = await cluster.send("DELETE", this.#nodePath, { headers: this.#outcome });
      if (reply.kind !== "failed") return;
    }
  }
}

for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => {
    isStopping = true;
  });
}
while (!isStopping) {
  await new Attempt().run();
}
process.exit(); // Node.js would wait for all lookups that a silent name server has left unfinished
