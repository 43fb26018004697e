// Reads the JSON of replicas. Each function throws if the data has another form.

/** @import { Entry } from "./index.js" */
/** @typedef {any} Json */

const LONG_NUMBER = /:\s*\d{16}/;

/** @param {string} _key @param {unknown} value @param {{ source?: string }} [context] */
function keepDigits(_key, value, context) {
  return typeof value === "number" && value > Number.MAX_SAFE_INTEGER ? context?.source : value;
}

/**
 * Returns large integers as strings. That is slow, so requests ask for ids as strings.
 * @param {string} text @returns {Json}
 */
export function parseJson(text) {
  return LONG_NUMBER.test(text) ? JSON.parse(text, keepDigits) : JSON.parse(text);
}

/** @param {unknown} value */
export function toText(value) {
  if (typeof value !== "string") throw new TypeError(`a string is needed, not ${typeof value}`);
  return value;
}

/** @param {unknown} value */
export function toNumber(value) {
  if (typeof value !== "number") throw new TypeError(`a number is needed, not ${typeof value}`);
  return value;
}

/** @param {Json} json @returns {Entry} */
export function toEntry(json) {
  /** @type {Entry} */
  const entry = {
    name: toText(json.name),
    nodeId: BigInt(json.node_id),
    processId: BigInt(json.process_id),
    revision: BigInt(json.revision),
  };
  if (json.node?.address) entry.address = toText(json.node.address);
  return entry;
}
