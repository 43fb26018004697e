// What a response says about its request. A proxy or another server may have sent it.

import { Buffer } from "node:buffer";

import { Conflict, NotFound, Refused } from "./errors.js";
import { parseJson, toEntry } from "./json.js";

/** @import { IncomingMessage } from "node:http" */
/** @import { Json } from "./json.js" */

const BYTES_MAX = 8 << 20; // above the largest page
const BUSY_CODES = ["no_leader", "overloaded", "shutting_down", "not_caught_up", "disk_low"];
const ABSENT_CODES = ["process_not_found", "value_not_found"];

/**
 * Calls one of the functions.
 * @param {IncomingMessage} incoming
 * @param {(response: Response) => void} onResponse @param {(error: Error) => void} onError
 */
export function readResponse(incoming, onResponse, onError) {
  /** @type {Buffer[]} */
  const chunks = [];
  let size = 0;
  incoming.on("error", onError);
  incoming.on("data", (chunk) => {
    chunks.push(chunk);
    size += chunk.length;
    if (size > BYTES_MAX) incoming.destroy(new Error("the response is too large"));
  });
  incoming.on("end", () => {
    onResponse(new Response(incoming, chunks.length === 1 ? chunks[0] : Buffer.concat(chunks)));
  });
}

export class Response {
  code = ""; // of an error
  sentAt = 0; // when its attempt began, by performance.now()
  /** @type {Json} */
  problem = {};

  /** @param {IncomingMessage} incoming @param {Buffer} data */
  constructor(incoming, data) {
    this.status = incoming.statusCode ?? 0;
    this.headers = incoming.headers;
    this.data = data;
    if (this.status >= 400) this.#readProblem();
  }

  json() {
    return parseJson(this.data.toString());
  }

  get summary() {
    return `${this.status} ${this.code}`.trimEnd();
  }

  get isFromReplica() {
    return "callsign-served-by" in this.headers;
  }

  /** Other replicas may know other tokens. */
  get isDenial() {
    return [401, 403].includes(this.status) && ["unauthorized", "forbidden"].includes(this.code);
  }

  /** Whether nothing was done, and a later attempt may succeed. */
  get isBusy() {
    const isOwn = BUSY_CODES.includes(this.code) || (this.code !== "" && this.isFromReplica);
    return [408, 425, 429].includes(this.status) || (this.status === 503 && isOwn);
  }

  /** Whether a replica has decided against the request. */
  get isRefusal() {
    if (this.code === "" || this.isBusy || this.isDenial) return false;
    if (this.status === 404) return [...ABSENT_CODES, "node_not_found"].includes(this.code);
    if (this.status >= 500) return [501, 507].includes(this.status) && this.isFromReplica;
    return true;
  }

  /** Whether the attempt has definitely changed nothing. */
  get isHarmless() {
    return this.isBusy || this.isRefusal || (this.status >= 400 && this.status < 500);
  }

  /** The Retry-After of a replica is longer than most elections, so only that of a proxy counts. */
  get retryAfterMs() {
    if (this.isFromReplica || BUSY_CODES.includes(this.code)) return 0;
    const text = this.headers["retry-after"] ?? "";
    return /^\d{1,5}$/.test(text) ? Number(text) * 1000 : 0;
  }

  toError() {
    const message = `${this.problem.message ?? "refused"} (${this.summary})`;
    if (ABSENT_CODES.includes(this.code)) return new NotFound(this.code, message);
    const isConflict = [404, 409, 412].includes(this.status);
    const error = isConflict ? new Conflict(this.code, message) : new Refused(this.code, message);
    error.status = this.status;
    if (error instanceof Conflict) error.current = this.#current();
    return error;
  }

  #current() {
    try {
      return toEntry(this.problem.current);
    } catch {
      return undefined;
    }
  }

  #readProblem() {
    try {
      const problem = this.json();
      if (typeof problem.code !== "string") return;
      this.problem = problem;
      this.code = problem.code;
    } catch {
      // It is a page of a proxy, and has no code.
    }
  }
}
