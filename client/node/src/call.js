// Sends one request to one replica after the other, and knows whether it may have taken effect.
//
//   result of an attempt                             next
//   no connection; a foreign 4xx; 503 of a replica   the next endpoint
//   no valid response; 504; a foreign 5xx            the same, and a write may have taken effect
//   401 or 403 of a replica                          the same, until each endpoint was asked
//   200 ms of silence                                the next endpoint as well
//   1 s of silence, then twice as much               a new connection to the same one as well
//   write_superseded, sequence_too_low               again, with a higher number
//   any other response of a replica                  it is the result
//
// All attempts of a write have one Idempotency-Key, so together they take effect once.

import { Buffer } from "node:buffer";

import { mayHaveArrived } from "./endpoint.js";
import { messageOf, OutcomeUnknown, Unavailable } from "./errors.js";
import { readResponse } from "./response.js";
import { backoff } from "./time.js";

/** @import { ClientRequest } from "node:http" */
/** @import { Endpoint } from "./endpoint.js" */
/** @import { Request } from "./requests.js" */
/** @import { Response } from "./response.js" */
/** @import { Transport } from "./transport.js" */
/**
 * @typedef {object} Attempt
 * @property {Endpoint} endpoint
 * @property {ClientRequest} outgoing
 * @property {string | undefined} token
 * @property {number} sentAt
 * @property {number} overdueAt
 */

const SILENCE_MS = 1000;
const SILENCE_MIN_MS = 300;
const SILENCE_MAX_MS = 8000;
const WAIT_LATE_MS = 500; // a replica checks twice a second whether a wait is over
const PAUSE_MAX_MS = 500; // between rounds
const LAST_ATTEMPT_MS = 100; // a shorter one would only turn "unavailable" into "unknown"
const OVERTAKEN = "other changes under this lock have overtaken this one; let their writers " +
  "pause, or give this writer its own lock";

/** @template T */
export class Call {
  #transport;
  #request;
  #signal;
  #deadline;
  #write;
  #sequenceNumber;
  /** @type {PromiseWithResolvers<T>} */
  #result = Promise.withResolvers();
  #isOver = false;
  /** @type {Attempt[]} */
  #running = [];
  #repeats = 0; // attempts at an endpoint that still had one
  #isLost = false; // an attempt has ended that may have an effect
  #mayRecover = false; // in this round, an endpoint has failed that may accept the token later
  #retryAfterMs = 0;
  /** The last failure of each endpoint. @type {Map<Endpoint, string> | undefined} */
  #failures;
  #code = "unreachable";
  /** @type {Response | undefined} */
  #denial;
  #wake = () => {};
  #onAbort = () => this.cancel(this.#signal?.reason);

  /**
   * @param {Transport} transport @param {Request<T>} request
   * @param {AbortSignal | undefined} signal @param {number} timeout
   */
  constructor(transport, request, signal, timeout) {
    this.#transport = transport;
    this.#request = request;
    this.#signal = signal;
    this.#deadline = performance.now() + timeout;
    this.#write = request.isWrite ? transport.writer.begin() : undefined;
    this.#sequenceNumber = request.sequence?.number ?? 0;
    signal?.addEventListener("abort", this.#onAbort);
  }

  get result() {
    return this.#result.promise;
  }

  /** Returns when the call is over. Never throws. */
  async run() {
    try {
      for (let round = 0; this.#hasTime(0); round++) {
        await this.#tryRound();
        if (this.#isOver || this.#isDenied()) break;
        await this.#wait(this.#pauseMs(round));
      }
      if (!this.#isOver) this.cancel(this.#denial?.toError() ?? this.#unavailable());
    } catch (error) {
      this.cancel(error);
    }
  }

  /** Ends the call with this error, unless it may have taken effect. @param {unknown} error */
  cancel(error) {
    if (this.#isOver) return;
    if (this.#end(false) && this.#write) {
      const message = `the write may take effect: ${messageOf(error)}`;
      this.#result.reject(new OutcomeUnknown("outcome_unknown", message, { cause: error }));
    } else {
      this.#result.reject(error);
    }
  }

  /** @param {number} ms */
  #hasTime(ms) {
    return !this.#isOver && performance.now() + ms < this.#deadline;
  }

  #isDenied() {
    return this.#denial && !this.#mayRecover && !this.#isLost && this.#running.length === 0;
  }

  async #tryRound() {
    const isRetry = this.#failures !== undefined || this.#running.length > 0;
    const endpoints = this.#transport.order(this.#request.isVital);
    this.#mayRecover = false;
    this.#retryAfterMs = 0;
    for (const endpoint of endpoints) {
      if (!this.#hasTime(isRetry && this.#write ? LAST_ATTEMPT_MS : 0)) return;
      if (isRetry && !this.#prepareRetry(endpoint)) continue;
      const attempt = this.#begin(endpoint);
      const share = (this.#deadline - attempt.sentAt) / endpoints.length;
      await this.#wait(this.#heldMs() + Math.min(this.#transport.patience, share), attempt);
    }
  }

  /** Returns whether the endpoint is due for another attempt. @param {Endpoint} endpoint */
  #prepareRetry(endpoint) {
    const [first, second] = this.#running.filter((attempt) => attempt.endpoint === endpoint);
    if (!first) return true;
    if (performance.now() < (second ?? first).overdueAt) return false;
    // The first attempt stays, because the replica may only be slow.
    if (second) this.#onError(second, new Error("timed out"));
    endpoint.closeIdleConnections();
    this.#repeats++;
    return true;
  }

  /** @param {number} round */
  #pauseMs(round) {
    const now = performance.now();
    const untilOverdue = this.#running.map((attempt) => attempt.overdueAt - now);
    const pauseMs = Math.min(backoff(round, PAUSE_MAX_MS), ...untilOverdue.filter((ms) => ms > 0));
    return Math.max(pauseMs, this.#retryAfterMs);
  }

  #heldMs() {
    return this.#request.waitS ? this.#request.waitS * 1000 + WAIT_LATE_MS : 0;
  }

  // Attempts become rarer, but the last ones are close to the deadline.
  #silenceMs() {
    const rounds = Math.floor(this.#repeats / this.#transport.endpoints.length);
    const grown = Math.max(SILENCE_MS, this.#transport.patience) * 2 ** rounds;
    const halfOfRest = Math.max((this.#deadline - performance.now()) / 2, SILENCE_MIN_MS);
    return Math.min(grown, SILENCE_MAX_MS, halfOfRest) * (1 - Math.random() / 10);
  }

  /**
   * Returns early when the call or the attempt ends.
   * @param {number} ms @param {Attempt} [attempt] @returns {Promise<void>}
   */
  #wait(ms, attempt) {
    return new Promise((resolve) => {
      const left = this.#deadline - performance.now();
      // Node.js keeps a list for each duration, and whole numbers share theirs.
      const timer = setTimeout(resolve, Math.ceil(Math.max(Math.min(ms, left), 1)));
      this.#wake = () => {
        if (!this.#isOver && (!attempt || this.#running.includes(attempt))) return;
        clearTimeout(timer);
        resolve();
      };
      this.#wake();
    });
  }

  #headers() {
    const { headers = [], body, method, sequence } = this.#request;
    if (method === "GET") return headers;
    const all = [...headers, "Content-Length", String(body ? Buffer.byteLength(body) : 0)];
    if (this.#write) {
      all.push("Idempotency-Key", this.#write.key);
      all.push("Callsign-Writer", this.#transport.writer.header(this.#write));
    }
    if (sequence) all.push("Callsign-Sequence", String(this.#sequenceNumber));
    return all;
  }

  /** @param {Endpoint} endpoint */
  #begin(endpoint) {
    this.#request.check?.();
    const sentAt = performance.now();
    const outgoing = endpoint.open(this.#request.method, this.#request.path, this.#headers());
    const overdueAt = sentAt + this.#heldMs() + this.#silenceMs();
    const { token } = this.#transport.credentials;
    const attempt = { endpoint, outgoing, token, sentAt, overdueAt };
    const onError = (/** @type {Error} */ error) => this.#onError(attempt, error);
    this.#running.push(attempt);
    outgoing.on("error", onError);
    outgoing.on("response", (incoming) => {
      readResponse(incoming, (response) => this.#onResponse(attempt, response), onError);
    });
    outgoing.end(this.#request.body);
    return attempt;
  }

  /** Returns false if the attempt has ended before. @param {Attempt} attempt */
  #forget(attempt) {
    const index = this.#running.indexOf(attempt);
    if (index >= 0) this.#running.splice(index, 1);
    return index >= 0;
  }

  /** @param {Attempt} attempt @param {Error} error */
  #onError(attempt, error) {
    if (!this.#forget(attempt)) return;
    if (mayHaveArrived(attempt.outgoing)) {
      this.#isLost = true;
      this.#mayRecover = true;
    }
    attempt.outgoing.destroy();
    this.#noteFailure(attempt, messageOf(error));
  }

  /** @param {Attempt} attempt @param {Response} response */
  #onResponse(attempt, response) {
    if (!this.#forget(attempt)) return;
    response.sentAt = attempt.sentAt;
    if (response.status === 200 || response.status === 201) {
      this.#onSuccess(attempt, response);
    } else if (response.code === "write_superseded" && this.#write) {
      this.#write.refusals++;
      this.#onOvertaken(attempt, response, response.summary);
    } else if (response.code === "sequence_too_low" && this.#request.sequence) {
      this.#sequenceNumber = this.#request.sequence.raise(Number(response.problem.sequence) || 0);
      this.#onOvertaken(attempt, response, OVERTAKEN);
    } else if (response.isRefusal) {
      this.#decide(attempt);
      this.#result.reject(response.toError());
    } else {
      this.#onFailure(attempt, response);
    }
  }

  /** @param {Attempt} attempt @param {Response} response */
  #onSuccess(attempt, response) {
    let value;
    try {
      value = this.#request.parse(response);
    } catch {
      this.#onFailure(attempt, response);
      return;
    }
    this.#decide(attempt);
    this.#result.resolve(value);
  }

  /** @param {Attempt} attempt @param {Response} response @param {string} reason */
  #onOvertaken(attempt, response, reason) {
    this.#code = response.code;
    this.#denial = undefined;
    this.#mayRecover = true;
    this.#noteFailure(attempt, reason);
  }

  /** @param {Attempt} attempt @param {Response} response */
  #onFailure(attempt, response) {
    if (response.isDenial) {
      this.#transport.credentials.refresh();
      const isCurrent = attempt.token === this.#transport.credentials.token;
      this.#denial = isCurrent ? response : undefined;
    } else {
      this.#code = response.code || "bad_answer";
      this.#mayRecover = true;
      this.#isLost ||= !response.isHarmless;
      this.#retryAfterMs = Math.max(this.#retryAfterMs, response.retryAfterMs);
    }
    const remark = response.code ? "" : ", not a response of callsign";
    this.#noteFailure(attempt, `status ${response.summary}${remark}`);
  }

  /** @param {Attempt} attempt @param {string} reason */
  #noteFailure(attempt, reason) {
    this.#failures ??= new Map();
    // A silence says less than the failure before it.
    const isNews = reason !== "timed out" || !this.#failures.has(attempt.endpoint);
    if (isNews) this.#failures.set(attempt.endpoint, reason);
    this.#wake();
  }

  #unavailable() {
    const reasons = this.#transport.endpoints
      .map((endpoint) => `${endpoint.url}: ${this.#failures?.get(endpoint) ?? "timed out"}`);
    return new Unavailable(this.#code, `no replica has served the request: ${reasons.join("; ")}`);
  }

  /** @param {Attempt} attempt */
  #decide(attempt) {
    const hasMoved = this.#failures !== undefined || this.#running.length > 0;
    if (hasMoved) this.#transport.prefer(attempt.endpoint, this.#request.isVital);
    if (!this.#request.waitS) this.#transport.noteRoundTrip(performance.now() - attempt.sentAt);
    this.#end(true);
  }

  /**
   * Orders this write before all later ones. Returns whether a copy of it may still arrive.
   * @param {boolean} isDecided
   */
  #end(isDecided) {
    this.#isOver = true;
    this.#signal?.removeEventListener("abort", this.#onAbort);
    let mayArrive = this.#isLost;
    for (const { outgoing } of this.#running.splice(0)) {
      mayArrive ||= mayHaveArrived(outgoing);
      outgoing.destroy();
    }
    if (this.#write) this.#transport.writer.end(this.#write, { mayArrive, isDecided });
    if (mayArrive) this.#request.sequence?.raise(this.#sequenceNumber + 1);
    this.#wake();
    return mayArrive;
  }
}
