// The class that programs use. index.d.ts describes its methods.

import { RestoreGuard } from "./deadline.js";
import { toText } from "./json.js";
import { lead, termsOfLeader } from "./lead.js";
import { Requests, toId } from "./requests.js";
import { Session } from "./session.js";
import { readSettings } from "./settings.js";
import { closedError, Transport, withoutRepeats } from "./transport.js";
import { Watch } from "./watch.js";

/**
 * @import {
 *   ClientOptions, Conditions, Entry, Id, LeadOptions, Options, ReadOptions, SessionOptions, Work,
 * } from "./index.js"
 */

/** @param {string} message */
function warnOnConsole(message) {
  console.warn(`callsign: ${message}`);
}

export class Client {
  #transport;
  #requests;
  #restoreGuard = new RestoreGuard();
  /** @type {Set<Promise<unknown>>} */
  #leaders = new Set();
  /** @type {Set<Session>} */
  #sessions = new Set();
  #closed = new AbortController();
  /** @type {Promise<void> | undefined} */
  #closing;

  /** @param {ClientOptions} options */
  constructor(options = {}) {
    const { envId = 1n, onWarning = warnOnConsole } = options;
    // An exception of the callback must not end a loop of heartbeats.
    const warn = (/** @type {string} */ message) => queueMicrotask(() => onWarning(message));
    this.#requests = new Requests(toId(envId));
    this.#transport = new Transport(readSettings(options), warn);
  }

  /** @param {string} name @param {ReadOptions} options */
  async get(name, { address, signal } = {}) {
    return await this.#transport.send(this.#requests.get(name, address), signal);
  }

  /**
   * @param {string} name @param {Id} nodeId @param {Id} processId
   * @param {Conditions} conditions
   */
  async put(name, nodeId, processId, conditions = {}) {
    const request = this.#requests.put(name, nodeId, processId, conditions);
    return await this.#transport.send(request, conditions.signal);
  }

  /** @param {string} name @param {Conditions} conditions */
  async remove(name, conditions = {}) {
    return await this.#transport.send(this.#requests.remove(name, conditions), conditions.signal);
  }

  /** @param {string} prefix @param {ReadOptions} options */
  async list(prefix = "", { address, signal } = {}) {
    /** @type {Entry[]} */
    const entries = [];
    /** @type {string | undefined} */
    let cursor;
    do {
      const page = await this.#transport.send(this.#requests.list(prefix, cursor, address), signal);
      entries.push(...page.entries);
      cursor = page.next;
    } while (cursor);
    return entries;
  }

  /** @param {string} key @param {Options} options */
  async getValue(key, { signal } = {}) {
    return await this.#transport.send(this.#requests.getValue(key), signal);
  }

  /** @param {string} key @param {Uint8Array | string} data @param {Conditions} conditions */
  async setValue(key, data, conditions = {}) {
    const request = this.#requests.setValue(key, data, conditions);
    return await this.#transport.send(request, conditions.signal);
  }

  /** @param {string} key @param {Conditions} conditions */
  async removeValue(key, conditions = {}) {
    await this.#transport.send(this.#requests.removeValue(key, conditions), conditions.signal);
  }

  /** @param {SessionOptions} options */
  async session(options = {}) {
    this.#closed.signal.throwIfAborted();
    /** @type {Session} */
    const session = new Session(this.#transport, this.#requests.envId, options, () => {
      this.#sessions.delete(session);
    });
    this.#sessions.add(session);
    try {
      await session.open(options.signal);
    } catch (error) {
      await session.close();
      throw error;
    }
    return session;
  }

  /** @param {string} prefix @param {Options} options */
  watch(prefix = "", { signal } = {}) {
    return new Watch(this.#transport, this.#requests, prefix, this.#signalWith(signal));
  }

  /**
   * @template T
   * @param {string} name @param {Work<T>} work @param {LeadOptions} options
   */
  async lead(name, work, options = {}) {
    if (typeof work !== "function") throw new TypeError("the work must be a function");
    const campaign = {
      transport: this.#transport,
      restoreGuard: this.#restoreGuard,
      envId: this.#requests.envId,
      name: toText(name),
      terms: termsOfLeader(options),
      warn: withoutRepeats((message) => this.#transport.warn(`lead ${name}: ${message}`)),
    };
    const leader = lead(campaign, work, this.#signalWith(options.signal));
    this.#leaders.add(leader);
    try {
      return await leader;
    } finally {
      this.#leaders.delete(leader);
    }
  }

  close() {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  // Work that is stopping can still make calls, and keeps the names of its sessions.
  async #close() {
    this.#closed.abort(closedError());
    await Promise.allSettled(this.#leaders);
    await Promise.all(this.#sessions.values().map((session) => session.close()));
    this.#transport.close();
  }

  /** @param {AbortSignal | undefined} signal */
  #signalWith(signal) {
    return signal ? AbortSignal.any([signal, this.#closed.signal]) : this.#closed.signal;
  }
}
