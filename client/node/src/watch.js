// Follows names through the streams of one replica after the other.
//
// It reads only as fast as the program takes the events, so a slow program uses no more memory.

import { Copy } from "./copy.js";
import { CallsignError, messageOf } from "./errors.js";
import { encode } from "./requests.js";
import { Response } from "./response.js";
import { openStream, readEvents } from "./stream.js";
import { backoff, pause } from "./time.js";

/** @import { ClientRequest } from "node:http" */
/** @import { WatchEvent } from "./index.js" */
/** @import { Endpoint } from "./endpoint.js" */
/** @import { Requests } from "./requests.js" */
/** @import { Transport } from "./transport.js" */

const BEGIN_MS = 1000;
const BEGIN_MAX_MS = 4000; // a replica begins or refuses a stream within 3 s
const FIRST_BACKOFF = 2; // about 150 ms, in which heartbeats can reconnect first
const PAUSE_MAX_MS = 2000; // for all endpoints together

export class Watch {
  #transport;
  #path;
  #signal;
  #warn;
  #copy = new Copy();
  #closed = new AbortController();
  /** @type {AsyncGenerator<WatchEvent, void, undefined> | undefined} */
  #events;
  /** The rest of the last step, in reverse order. @type {WatchEvent[]} */
  #pending = [];
  /** @type {ClientRequest | undefined} */
  #outgoing;
  // These count since a stream has last completed a step.
  #failures = 0;
  #denials = 0;
  #retryAfterMs = 0;

  /**
   * @param {Transport} transport @param {Requests} requests @param {string} prefix
   * @param {AbortSignal} signal
   */
  constructor(transport, requests, prefix, signal) {
    this.#transport = transport;
    this.#path = `/api/watch?${requests.query}&prefix=${encode(prefix)}`;
    this.#signal = AbortSignal.any([signal, this.#closed.signal]);
    this.#warn = (/** @type {string} */ text) => transport.warn(`watch of ${prefix}: ${text}`);
  }

  get entries() {
    return this.#copy.entries;
  }

  // A `break` closes the connection. The next loop resumes with the next event.
  [Symbol.asyncIterator]() {
    this.#events ??= this.#follow();
    return this.#events;
  }

  close() {
    this.#closed.abort();
  }

  [Symbol.dispose]() {
    this.close();
  }

  /** @returns {AsyncGenerator<WatchEvent, void, undefined>} */
  async *#follow() {
    const disconnect = () => this.#outgoing?.destroy();
    const endpoints = this.#transport.order(true);
    this.#signal.addEventListener("abort", disconnect);
    try {
      yield* this.#takePending();
      for (let turn = 0; !this.#signal.aborted; turn++) {
        for await (const events of this.#readSteps(endpoints[turn % endpoints.length])) {
          this.#pending = events.toReversed();
          yield* this.#takePending();
        }
        const pauseMs = backoff(FIRST_BACKOFF + this.#passes(), PAUSE_MAX_MS / endpoints.length);
        await pause(Math.max(pauseMs, this.#retryAfterMs), this.#signal);
      }
      if (!this.#closed.signal.aborted) throw this.#signal.reason;
    } finally {
      this.#signal.removeEventListener("abort", disconnect);
      this.#events = undefined;
    }
  }

  *#takePending() {
    while (!this.#signal.aborted) {
      const event = this.#pending.pop();
      if (!event) return;
      yield event;
    }
  }

  /** Returns how often all endpoints have failed. */
  #passes() {
    return Math.floor(this.#failures / this.#transport.endpoints.length);
  }

  /** @param {Endpoint} endpoint */
  #open(endpoint) {
    const { position } = this.#copy;
    const path = position ? `${this.#path}&after=${position.revision}` : this.#path;
    const headers = ["Callsign-Ping", "1", "Callsign-Names-Only", "1"];
    if (position?.mark) headers.push("Callsign-Mark", position.mark);
    this.#copy.dropIncomplete();
    this.#retryAfterMs = 0;
    this.#outgoing = endpoint.open("GET", path, headers);
    return openStream(this.#outgoing, Math.min(BEGIN_MS * 2 ** this.#passes(), BEGIN_MAX_MS));
  }

  /** Reads one stream. Throws only if no replica will serve it. @param {Endpoint} endpoint */
  async *#readSteps(endpoint) {
    try {
      const incoming = await this.#open(endpoint);
      if (incoming instanceof Response) throw this.#judge(incoming);
      this.#denials = 0;
      for await (const arrived of readEvents(incoming)) {
        for (const event of arrived) {
          if (event.kind === "unavailable") throw new Error("the replica is not up to date");
          const step = this.#copy.apply(event);
          if (!step) continue;
          this.#failures = 0;
          yield step;
        }
      }
      throw new Error("the stream has ended");
    } catch (error) {
      if (error instanceof CallsignError) throw error;
      this.#noteFailure(endpoint, error);
    } finally {
      this.#outgoing?.destroy();
    }
  }

  /** Returns a CallsignError if the response ends the watch. @param {Response} response */
  #judge(response) {
    if (response.isRefusal && response.status !== 404) return response.toError();
    if (response.isDenial) {
      this.#transport.credentials.refresh();
      // The second pass has the token that the first one has read.
      if (++this.#denials >= 2 * this.#transport.endpoints.length) return response.toError();
    }
    this.#retryAfterMs = response.retryAfterMs;
    return new Error(`status ${response.summary}`);
  }

  /** @param {Endpoint} endpoint @param {unknown} error */
  #noteFailure(endpoint, error) {
    if (this.#signal.aborted) return;
    endpoint.closeIdleConnections();
    this.#failures++;
    // One failure more than there are endpoints, because the first may be a planned restart.
    if (this.#failures === this.#transport.endpoints.length + 1) {
      this.#warn(`no replica serves it: ${endpoint.url}: ${messageOf(error)}`);
    }
  }
}
