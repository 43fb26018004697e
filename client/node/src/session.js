// A lease with names. It registers them again after a lost lease or a restore, and reports those
// that other programs have taken or removed (rule 46 of docs/internals/clients.md).

import { Buffer } from "node:buffer";

import { RestoreGuard } from "./deadline.js";
import {
  Closed, Conflict, isLeaseGone, isTransient, messageOf, NotFound, OutcomeUnknown,
} from "./errors.js";
import * as lease from "./lease.js";
import { Requests, toId } from "./requests.js";
import { backoff, pause } from "./time.js";
import { withoutRepeats } from "./transport.js";

/** @import { Conditions, Entry, Id, SessionOptions } from "./index.js" */
/** @import { Transport } from "./transport.js" */
/**
 * @typedef {object} Registration
 * @property {bigint} processId
 * @property {number} generation in which it was made
 * @property {string} namesChanged that of the last heartbeat before it was made or checked
 */

const RETRY_MAX_MS = 500;
const REPAIRS_AT_A_TIME = 16;
const LOOKUP_NAMES_MAX = 128;
const LOOKUP_BYTES_MAX = 32 << 10;

/** Splits names into as few lookups as possible. @param {string[]} names */
function* inLookups(names) {
  let group = [];
  let bytes = 0;
  for (const name of names) {
    const size = Buffer.byteLength(JSON.stringify(name));
    if (group.length === LOOKUP_NAMES_MAX || bytes + size > LOOKUP_BYTES_MAX) {
      yield group;
      group = [];
      bytes = 0;
    }
    group.push(name);
    bytes += size;
  }
  if (group.length > 0) yield group;
}

export class Session {
  nodeId = lease.randomId();
  #transport;
  #envId;
  #terms;
  #onLost;
  #onClose;
  #warn;
  #incarnation = 0n;
  #generation = 0; // grows whenever the cluster may have forgotten the names
  #restoreGuard = new RestoreGuard();
  #namesChanged = "";
  /** @type {Map<string, Registration>} */
  #names = new Map();
  /** The processes of puts with an unknown outcome. @type {Map<string, Set<bigint>>} */
  #undecided = new Map();
  /** The last change of each name that has a running one. @type {Map<string, Promise<void>>} */
  #turns = new Map();
  /** @type {Promise<void> | undefined} */
  #leasing;
  #isRepairing = false;
  #closed = new AbortController();
  /** @type {Promise<void> | undefined} */
  #closing;

  /**
   * @param {Transport} transport @param {bigint} envId
   * @param {SessionOptions} options @param {() => void} onClose
   */
  constructor(transport, envId, options, onClose) {
    const { ttl = lease.DEFAULT_TTL_MS, address, attributes = {} } = options;
    this.#transport = transport;
    this.#envId = envId;
    this.#terms = { ttl, address, attributes: lease.withIdentity({ ...attributes }) };
    this.#warn = withoutRepeats((message) => transport.warn(`session ${this.nodeId}: ${message}`));
    this.#onLost = options.onLost ?? ((name) => this.#warn(`the name ${name} is lost`));
    this.#onClose = onClose;
  }

  /** @param {AbortSignal | undefined} signal */
  async open(signal) {
    await this.#takeLease(this.#signalWith(signal));
    void this.#keepLease();
  }

  /** @param {string} name @param {Id} processId @param {Conditions} conditions */
  async put(name, processId, conditions = {}) {
    const id = toId(processId);
    const signal = this.#signalWith(conditions.signal);
    return await this.#inTurn(name, async () => {
      const incarnation = this.#incarnation;
      try {
        return await this.#register(name, id, { ...conditions, signal });
      } catch (error) {
        if (!isLeaseGone(error)) throw error;
      }
      await this.#replaceLease(incarnation);
      return await this.#register(name, id, { ...conditions, signal });
    });
  }

  /** @param {string} name @param {{ signal?: AbortSignal }} options */
  async remove(name, options = {}) {
    const signal = this.#signalWith(options.signal);
    await this.#inTurn(name, async () => {
      signal.throwIfAborted();
      // Whatever the result, the name is not registered again.
      const registration = this.#names.get(name);
      if (registration) this.#noteUndecided(name, registration.processId);
      this.#names.delete(name);
      for (const processId of this.#undecided.get(name) ?? []) {
        await this.#unregister(name, processId, signal);
      }
      this.#undecided.delete(name);
    });
  }

  close() {
    this.#closing ??= this.#revoke();
    return this.#closing;
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  async #revoke() {
    this.#closed.abort(new Closed("closed", "the session is closed"));
    try {
      if (this.#incarnation) await this.#transport.send(lease.revokeLease(this.nodeId));
    } catch (error) {
      if (!isLeaseGone(error)) this.#warn(`the lease is left to expire: ${messageOf(error)}`);
    } finally {
      this.#onClose();
    }
  }

  /** @param {AbortSignal | undefined} signal */
  #signalWith(signal) {
    return signal ? AbortSignal.any([signal, this.#closed.signal]) : this.#closed.signal;
  }

  /**
   * Runs the changes of one name in their order.
   * @template T @param {string} name @param {() => Promise<T>} change
   */
  #inTurn(name, change) {
    const result = this.#turns.get(name)?.then(change) ?? change();
    const onEnd = () => {
      if (this.#turns.get(name) === turn) this.#turns.delete(name);
    };
    const turn = result.then(onEnd, onEnd);
    this.#turns.set(name, turn);
    return result;
  }

  #requests() {
    return new Requests(this.#envId, `&incarnation=${this.#incarnation}`);
  }

  /** @param {Entry | undefined} entry @param {bigint} processId @returns {entry is Entry} */
  #isOwn(entry, processId) {
    return entry?.nodeId === this.nodeId && entry.processId === processId;
  }

  /** @param {string} name @param {bigint} processId */
  #noteUndecided(name, processId) {
    this.#undecided.getOrInsert(name, new Set()).add(processId);
  }

  /** @param {string} name @param {bigint} processId @param {Conditions} conditions */
  async #register(name, processId, conditions) {
    const registration = {
      processId, generation: this.#generation, namesChanged: this.#namesChanged,
    };
    const request = this.#requests().put(name, this.nodeId, processId, conditions);
    let entry;
    try {
      entry = await this.#transport.send(request, conditions.signal);
    } catch (error) {
      if (error instanceof OutcomeUnknown) this.#noteUndecided(name, processId);
      // An earlier call with an unknown outcome may have taken the name.
      entry = error instanceof Conflict && error.code === "name_taken" ? error.current : undefined;
      if (!this.#isOwn(entry, processId)) throw error;
    }
    this.#names.set(name, registration);
    this.#undecided.delete(name);
    return entry;
  }

  /** @param {string} name @param {bigint} processId @param {AbortSignal} signal */
  async #unregister(name, processId, signal) {
    const request = this.#requests().remove(name, {}, { nodeId: this.nodeId, processId });
    try {
      await this.#transport.send(request, signal);
    } catch (error) {
      const isForeign = error instanceof Conflict && error.code === "not_owner";
      if (!(error instanceof NotFound || isForeign || isLeaseGone(error))) throw error;
    }
  }

  /** @param {AbortSignal} signal */
  async #takeLease(signal) {
    const request = lease.takeLease(this.nodeId, this.#terms, true);
    const known = this.#restoreGuard.revision;
    const { incarnation, revision } = await this.#transport.send(request, signal);
    this.#restoreGuard.onRenewal(revision, known);
    this.#incarnation = incarnation;
    this.#generation++;
    this.#namesChanged = "";
  }

  /** Concurrent callers share one new lease. @param {bigint} ended an incarnation */
  async #replaceLease(ended) {
    if (ended !== this.#incarnation) return;
    this.#leasing ??= this.#takeLease(this.#closed.signal).finally(() => {
      this.#leasing = undefined;
    });
    await this.#leasing;
  }

  async #keepLease() {
    const { signal } = this.#closed;
    const intervalMs = this.#terms.ttl / lease.HEARTBEATS_PER_TTL;
    let failures = 0;
    await pause(intervalMs, signal);
    while (!signal.aborted) {
      const dueAt = performance.now() + intervalMs;
      try {
        await this.#renew();
        failures = 0;
        void this.#repair();
        await pause(dueAt - performance.now(), signal);
      } catch (error) {
        if (!signal.aborted) this.#warn(messageOf(error));
        await pause(backoff(++failures, RETRY_MAX_MS), signal);
      }
    }
  }

  /** Returns false if the lease had ended. The session then has a new one. */
  async #renew() {
    const incarnation = this.#incarnation;
    const known = this.#restoreGuard.revision;
    const request = lease.heartbeat(this.nodeId, incarnation);
    try {
      const renewal = await this.#transport.send(request, this.#closed.signal, this.#terms.ttl / 2);
      if (this.#restoreGuard.onRenewal(renewal.revision, known)) this.#generation++;
      if (incarnation === this.#incarnation) this.#namesChanged = renewal.namesChanged;
      return true;
    } catch (error) {
      if (!isLeaseGone(error)) throw error;
      await this.#replaceLease(incarnation);
      return false;
    }
  }

  // What fails here is still due after the next heartbeat.
  async #repair() {
    if (this.#isRepairing) return;
    this.#isRepairing = true;
    try {
      const past = this.#select((one) => one.generation !== this.#generation);
      while (past.length > 0) {
        const names = past.splice(0, REPAIRS_AT_A_TIME);
        await Promise.all(names.map((name) => this.#inTurn(name, () => this.#registerAgain(name))));
      }
      const unchecked = this.#select((one) => one.namesChanged !== this.#namesChanged);
      for (const names of inLookups(unchecked)) await this.#check(names);
      this.#warn("");
    } catch (error) {
      if (!this.#closed.signal.aborted) this.#warn(messageOf(error));
    } finally {
      this.#isRepairing = false;
    }
  }

  /** @param {(registration: Registration) => boolean} isWanted */
  #select(isWanted) {
    return this.#names.entries().filter(([, one]) => isWanted(one)).map(([name]) => name).toArray();
  }

  /** @param {string} name */
  async #registerAgain(name) {
    const registration = this.#names.get(name);
    if (!registration || registration.generation === this.#generation) return;
    const { signal } = this.#closed;
    const { processId } = registration;
    try {
      await this.#register(name, processId, { ifAbsent: true, signal }).catch(async (error) => {
        // A restore may have brought back an earlier process of this session.
        const holder = error instanceof Conflict ? error.current : undefined;
        if (holder?.nodeId !== this.nodeId) throw error;
        const revision = await this.#transport.send(lease.readRevision(this.nodeId), signal);
        if (holder.revision !== revision) throw error;
        return await this.#register(name, processId, { ifRevision: revision, signal });
      });
    } catch (error) {
      if (signal.aborted || isTransient(error) || isLeaseGone(error)) throw error;
      this.#lose(name);
    }
  }

  /** @param {string[]} names */
  async #check(names) {
    const generation = this.#generation;
    const namesChanged = this.#namesChanged;
    const registrations = names.map((name) => this.#names.get(name));
    const request = new Requests(this.#envId).lookUp(names);
    const entries = await this.#transport.send(request, this.#closed.signal);
    // If the names have ended with the lease or a restore, they are not lost.
    if (!await this.#renew() || generation !== this.#generation) return;
    for (const [index, name] of names.entries()) {
      const registration = registrations[index];
      const isSettled = registration === this.#names.get(name) && !this.#turns.has(name);
      if (!isSettled || registration?.generation !== generation) continue;
      const own = [registration.processId, ...this.#undecided.get(name) ?? []];
      const processId = own.find((id) => this.#isOwn(entries[index], id));
      if (processId === undefined) this.#lose(name);
      else this.#names.set(name, { processId, generation, namesChanged });
    }
  }

  /** @param {string} name */
  #lose(name) {
    this.#names.delete(name);
    // An exception of the callback is the program's, as in a listener of events.
    queueMicrotask(() => this.#onLost(name));
  }
}
