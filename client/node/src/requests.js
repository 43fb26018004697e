// The requests for names and values, and how their responses are read.

import { Buffer } from "node:buffer";

import { toEntry, toText } from "./json.js";

/** @import { Conditions, Entry, Id, Value } from "./index.js" */
/** @import { Json } from "./json.js" */
/** @import { Response } from "./response.js" */
/** @import { Sequence } from "./writer.js" */
/**
 * @template T
 * @typedef {object} Request
 * @property {string} method
 * @property {string} path
 * @property {(response: Response) => T} parse throws if a success is not one of callsign
 * @property {string[]} [headers] names and values in turn
 * @property {string | Buffer} [body]
 * @property {boolean} [isWrite] it gets an idempotency key and a number
 * @property {boolean} [isVital] a lease depends on it, so it waits for no other call
 * @property {number} [waitS] for which a replica may hold it
 * @property {Sequence} [sequence] of the lock that guards it
 * @property {() => void} [check] precedes each attempt, and ends the call by throwing
 */

const PAGE_NAMES = 1000;
const WRITE_OPTIONS = ["ifAbsent", "ifRevision", "signal"];

/** Refuses numbers that have been rounded. @param {Id} id */
export function toId(id) {
  const isExact = typeof id === "bigint" || Number.isSafeInteger(id);
  if (!isExact) throw new TypeError("an id or revision must be a bigint or a safe integer");
  return BigInt(id);
}

/** @param {string} text */
export function encode(text) {
  return encodeURIComponent(toText(text));
}

/** A misspelt condition would replace what it should protect. @param {Conditions} conditions */
function conditionHeaders(conditions) {
  for (const option in conditions) {
    if (!WRITE_OPTIONS.includes(option)) throw new TypeError(`there is no option ${option}`);
  }
  const { ifAbsent, ifRevision } = conditions;
  const headers = [];
  if (ifAbsent) headers.push("If-None-Match", "*");
  if (ifRevision !== undefined) headers.push("If-Match", `"${toId(ifRevision)}"`);
  return headers;
}

/** @param {Response} response */
function parseEntry(response) {
  return toEntry(response.json());
}

/** @param {Response} response */
function parseRevision(response) {
  return BigInt(response.json().revision);
}

/** @param {Response} response @returns {{ entries: Entry[], next: string | undefined }} */
function parsePage(response) {
  const { entries, next } = response.json();
  return { entries: entries.map(toEntry), next: next ? toText(next) : undefined };
}

/** A proxy may have changed the tag or the bytes. @param {string} key @param {Response} response */
function parseValue(key, { headers, data }) {
  const tag = /^(?:W\/)?"(\d+)(?:-\w+)?"$/.exec(headers.etag ?? "");
  const isPlain = (headers["content-encoding"] ?? "identity") === "identity";
  const isBytes = headers["content-type"]?.startsWith("application/octet-stream");
  if (!tag || !isPlain || !isBytes) throw new TypeError("the response is not a value");
  return { key, data, revision: BigInt(tag[1]) };
}

// Names are not in the path, where a proxy may change "//" and "/../".
export class Requests {
  /** @param {bigint} envId @param {string} [restriction] further parameters of each query */
  constructor(envId, restriction = "") {
    this.envId = envId;
    this.query = `env_id=${envId}&ids=string${restriction}`;
  }

  /** @param {string} name @returns {Request<Entry>} */
  get(name, withAddress = false) {
    const node = withAddress ? "&node=true" : "";
    const path = `/api/registry?${this.query}&name=${encode(name)}${node}`;
    return { method: "GET", path, parse: parseEntry };
  }

  /** @param {string[]} names @returns {Request<(Entry | undefined)[]>} */
  lookUp(names) {
    const parse = (/** @type {Response} */ response) => {
      /** @type {Json[]} */
      const entries = response.json().entries;
      return names.map((_, index) => entries[index] === null ? undefined : toEntry(entries[index]));
    };
    const body = JSON.stringify({ names });
    return { method: "POST", path: `/api/lookup?${this.query}`, parse, body };
  }

  /** @param {string} prefix @param {string | undefined} cursor */
  list(prefix, cursor, withAddresses = false) {
    let path = `/api/registry?${this.query}&limit=${PAGE_NAMES}&prefix=${encode(prefix)}`;
    if (cursor) path += `&cursor=${encode(cursor)}`;
    if (withAddresses) path += "&node=true";
    return { method: "GET", path, parse: parsePage };
  }

  /**
   * @param {string} name @param {Id} nodeId @param {Id} processId @param {Conditions} conditions
   * @returns {Request<Entry>}
   */
  put(name, nodeId, processId, conditions) {
    const body = `{"name":${JSON.stringify(toText(name))},` +
      `"node_id":${toId(nodeId)},"process_id":${toId(processId)}}`;
    const path = `/api/registry?${this.query}`;
    const headers = conditionHeaders(conditions);
    return { method: "POST", path, parse: parseEntry, headers, body, isWrite: true };
  }

  /**
   * @param {string} name @param {Conditions} conditions
   * @param {{ nodeId: bigint, processId: bigint }} [holder] @returns {Request<Entry>}
   */
  remove(name, conditions, holder) {
    let path = `/api/registry?${this.query}&name=${encode(name)}`;
    if (holder) path += `&node_id=${holder.nodeId}&process_id=${holder.processId}`;
    const headers = conditionHeaders(conditions);
    return { method: "DELETE", path, parse: parseEntry, headers, isWrite: true };
  }

  /** @param {string} key @returns {Request<Value>} */
  getValue(key) {
    return {
      method: "GET",
      path: this.#valuePath(key),
      parse: (response) => parseValue(key, response),
      headers: ["Accept-Encoding", "identity"],
    };
  }

  /**
   * @param {string} key @param {Uint8Array | string} data @param {Conditions} conditions
   * @returns {Request<bigint>}
   */
  setValue(key, data, conditions) {
    // A copy, so that each attempt sends the same bytes.
    const body = data instanceof Uint8Array ? Buffer.from(data) : Buffer.from(toText(data));
    const path = this.#valuePath(key);
    const headers = conditionHeaders(conditions);
    return { method: "PUT", path, parse: parseRevision, headers, body, isWrite: true };
  }

  /** @param {string} key @param {Conditions} conditions @returns {Request<bigint>} */
  removeValue(key, conditions) {
    const path = this.#valuePath(key);
    const headers = conditionHeaders(conditions);
    return { method: "DELETE", path, parse: parseRevision, headers, isWrite: true };
  }

  /** @param {string} key */
  #valuePath(key) {
    return `/api/values?${this.query}&key=${encode(key)}`;
  }
}
