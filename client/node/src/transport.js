// What the calls of one client share: endpoints, credentials, and the order of writes.

import { randomInt } from "node:crypto";

import { Call } from "./call.js";
import { Credentials } from "./credentials.js";
import { Endpoint } from "./endpoint.js";
import { Closed } from "./errors.js";
import { Writer } from "./writer.js";

/** @import { Warn } from "./credentials.js" */
/** @import { Request } from "./requests.js" */
/** @import { Settings } from "./settings.js" */
/** @typedef {Pick<Call<unknown>, "run" | "cancel">} AnyCall */

const PATIENCE_MS = 200;
const PATIENCE_MAX_MS = 1000;
const CALLS_MAX = 64; // at a time, so that a burst cannot use up the file descriptors

export function closedError() {
  return new Closed("closed", "the client is closed");
}

/** @param {Endpoint[]} endpoints @param {number} first */
function rotate(endpoints, first) {
  return [...endpoints.slice(first), ...endpoints.slice(0, first)];
}

export class Transport {
  writer = new Writer();
  #callOrder;
  #vitalOrder; // begins at random, so that leases and watches spread over the replicas
  #roundTripMs = 0;
  /** @type {Set<AnyCall>} */
  #running = new Set();
  /** @type {Set<AnyCall>} */
  #queued = new Set();
  #freeSlots = CALLS_MAX;
  #isClosed = false;

  /** @param {Settings} settings @param {Warn} warn */
  constructor(settings, warn) {
    this.timeout = settings.timeout;
    this.warn = warn;
    this.credentials = new Credentials(settings, warn);
    this.endpoints = settings.urls.map((url) => new Endpoint(url, this.credentials));
    this.#callOrder = this.endpoints;
    this.#vitalOrder = rotate(this.endpoints, randomInt(this.endpoints.length));
  }

  /** After this much silence, another endpoint is probably faster. */
  get patience() {
    return Math.min(Math.max(PATIENCE_MS, 3 * this.#roundTripMs), PATIENCE_MAX_MS);
  }

  /** @param {number} ms */
  noteRoundTrip(ms) {
    this.#roundTripMs += (ms - this.#roundTripMs) / 4;
  }

  order(isVital = false) {
    return isVital ? this.#vitalOrder : this.#callOrder;
  }

  /** Lets further requests of that kind begin at this endpoint. @param {Endpoint} endpoint */
  prefer(endpoint, isVital = false) {
    const order = rotate(this.endpoints, this.endpoints.indexOf(endpoint));
    if (isVital) this.#vitalOrder = order;
    else this.#callOrder = order;
  }

  /**
   * @template T
   * @param {Request<T>} request @param {AbortSignal} [signal] @returns {Promise<T>}
   */
  send(request, signal, timeout = this.timeout) {
    if (signal?.aborted) return Promise.reject(signal.reason);
    if (this.#isClosed) return Promise.reject(closedError());
    const call = new Call(this, request, signal, timeout);
    if (request.isVital) void this.#run(call);
    else if (this.#freeSlots > 0) void this.#runInSlot(call);
    else this.#queued.add(call);
    return call.result;
  }

  close() {
    this.#isClosed = true;
    for (const call of [...this.#running, ...this.#queued]) call.cancel(closedError());
    for (const endpoint of this.endpoints) endpoint.close();
  }

  /** @param {AnyCall} call */
  async #run(call) {
    this.#running.add(call);
    await call.run();
    this.#running.delete(call);
  }

  /** @param {AnyCall} first */
  async #runInSlot(first) {
    this.#freeSlots--;
    await this.#run(first);
    for (const call of this.#queued) {
      this.#queued.delete(call);
      await this.#run(call);
    }
    this.#freeSlots++;
  }
}

/** Returns a function that warns of each failure that differs from the last. @param {Warn} warn */
export function withoutRepeats(warn) {
  let last = "";
  return (/** @type {string} */ message) => { // is empty after a success
    if (message && message !== last) warn(message);
    last = message;
  };
}
