// The copy of a watch (rule 38 of docs/internals/clients.md).
//
// It changes only by complete steps: all events of a revision, or a whole listing. What a broken
// stream leaves incomplete is dropped, and arrives again on the next one.

import { parseJson, toEntry, toText } from "./json.js";

/** @import { Entry, WatchEvent } from "./index.js" */
/** @import { Json } from "./json.js" */
/** @import { RawEvent } from "./stream.js" */
/** @typedef {Entry | string | bigint} Change a new entry, a removed name, or a dead node */

const KINDS = new Set(["put", "remove", "node_down", "node_up", "node_changed", "bookmark",
  "reset", "synced"]);

/** @param {string} kind @param {Json} json @returns {Change | undefined} */
function toChange(kind, json) {
  if (kind === "put") return toEntry(json);
  if (kind === "remove") return toText(json.name);
  if (kind === "node_down") return BigInt(json.node_id);
  return undefined;
}

/**
 * @param {Map<string, Entry>} entries @param {Change} change @param {bigint} revision
 * @returns {WatchEvent[]}
 */
function applyChange(entries, change, revision) {
  if (typeof change === "object") {
    entries.set(change.name, change);
    return [{ kind: "put", entry: change, revision: change.revision }];
  }
  const removed = typeof change === "string"
    ? [entries.get(change)].filter((entry) => entry !== undefined)
    : entries.values().filter((entry) => entry.nodeId === change).toArray();
  for (const entry of removed) entries.delete(entry.name);
  return removed.map((entry) => ({ kind: "remove", entry, revision }));
}

/** A rebuilt cluster uses revisions again. @param {Entry} entry @param {Entry} [other] */
function isSame(entry, other) {
  return entry.revision === other?.revision && entry.nodeId === other.nodeId &&
    entry.processId === other.processId;
}

export class Copy {
  /** @type {Map<string, Entry>} */
  entries = new Map();
  /** Where a stream can resume; without it, a listing is needed.
   * @type {{ revision: bigint, mark: string | undefined } | undefined} */
  position;
  /** @type {Change[]} */
  #step = [];

  /** Is called before each stream. */
  dropIncomplete() {
    this.#step = [];
  }

  /**
   * Returns the events of the step that this one completes, if any. Throws if it is invalid.
   * @param {RawEvent} event @returns {WatchEvent[] | undefined}
   */
  apply({ kind, data, hasId }) {
    if (!KINDS.has(kind)) return undefined;
    const json = parseJson(data);
    const revision = BigInt(json.revision);
    if (kind === "reset") {
      this.position = undefined;
      this.#step = [];
      return undefined;
    }
    if (this.position) {
      const least = this.position.revision + (kind === "bookmark" ? 0n : 1n);
      if (revision < least) throw new Error("the revision does not advance");
    }
    const change = toChange(kind, json);
    if (change !== undefined) this.#step.push(change);
    const isComplete = this.position ? hasId : kind === "synced";
    if (!isComplete) return undefined;

    const mark = /^[0-9a-f]{16}$/.test(json.mark) ? json.mark : undefined;
    const changes = this.#step.splice(0);
    const events = this.position
      ? changes.flatMap((one) => applyChange(this.entries, one, revision))
      : this.#adoptListing(changes, revision);
    this.position = { revision, mark };
    return events;
  }

  /** Reports only the difference. @param {Change[]} changes @param {bigint} revision */
  #adoptListing(changes, revision) {
    /** @type {Map<string, Entry>} */
    const listed = new Map();
    for (const change of changes) applyChange(listed, change, revision);
    const gone = this.entries.keys().filter((name) => !listed.has(name));
    const changed = listed.values().filter((entry) => !isSame(entry, this.entries.get(entry.name)));
    const events = [...gone, ...changed].flatMap((one) => applyChange(this.entries, one, revision));
    events.push({ kind: "synced", revision });
    return events;
  }
}
