// The keys, sizes and holders of the values that match the search. A gateway stores a key in several
// values: its bytes or their parts, and a note. Only the contents of notes are requested.

import {lookUp} from "./api.js";
import {fill, say} from "./dom.js";
import {cannotTell, isCurrent} from "./freshness.js";
import {NOTE, getUsersPage, parseNote} from "./gateway.js";
import {origin} from "./nodes.js";

const ROWS = 200; // at first, and for each "Show more"
const PAGE_MAX = 1000;

// A value counts as a note or part only if a gateway could have written it exactly so.
const NOTE_KEY = new RegExp(`^\\P{Cc}+${NOTE}$`, "u");
const PART_KEY = new RegExp(`^\\P{Cc}+${NOTE}[4-7][0-9a-f]{15}/(\\d|1[0-5])$`, "u");

let wanted; // {env, prefix, name}; a name stands in for the prefix
let rowsMax = ROWS;

// isSameSearch: only the name has changed, so the list keeps its length.
export function startValues({env, prefix, name}, isSameSearch) {
  wanted = {env, prefix, name};
  rowsMax = isSameSearch ? rowsMax : ROWS;
  fill("values", []);
  say("values-more", "");
  say("values-note", "");
}

export function wantMoreValues() {
  rowsMax += ROWS;
}

// Returns the first stored values by key. It reads far enough to have the notes and parts of rowsMax keys.
async function getStored({env, prefix, name}, signal) {
  const query = {env_id: env, prefix: name ?? prefix, keys_only: true, limit: Math.min(rowsMax + 1, PAGE_MAX)};
  const stored = new Map();
  let count = 0;
  let page;
  do {
    page = await getUsersPage("/api/values", {...query, ...(page && {cursor: page.next})}, signal);
    for (const value of page.items) {
      const hasRow = NOTE_KEY.test(value.key) ? !stored.has(value.key.slice(0, -1)) : !PART_KEY.test(value.key);
      count += Number(hasRow);
      if (count > rowsMax) {
        return {stored, isCut: true};
      }
      stored.set(value.key, value);
    }
  } while (page.next !== undefined);
  return {stored, isCut: false};
}

// Returns {session, upload, parts} by the key of the note. One that is gone by now counts as empty.
async function getNotes(env, stored, signal) {
  const keys = [...stored.keys()].filter((key) => NOTE_KEY.test(key));
  const values = await lookUp("keys", keys, {env_id: env}, signal);
  return new Map(values.map((value, i) => [keys[i], value === null ? {} : parseNote(value)]));
}

function sizeOfParts(noteKey, {upload, parts = 0}, stored) {
  let size = 0;
  for (let i = 0; i < Number(parts); i++) {
    const part = stored.get(`${noteKey}${BigInt(upload).toString(16)}/${i}`);
    if (part === undefined) {
      return "unknown";
    }
    size += part.size;
  }
  return size;
}

// Returns one {key, size, revision, session} for each key.
function assemble(stored, notes) {
  const rows = new Map();
  for (const value of stored.values()) {
    const note = notes.get(value.key);
    const key = value.key.slice(0, -1);
    if (note === undefined) {
      rows.set(value.key, value);
    } else if (rows.has(key)) {
      rows.get(key).session = note.session;
    } else if (note.parts !== undefined || note.session !== undefined) {
      rows.set(key, {...value, key, size: sizeOfParts(value.key, note, stored), session: note.session});
    }
  }
  return [...rows.values()].filter((row) => !PART_KEY.test(row.key));
}

// A note can outlast its session, which has a name while it lives.
async function addHolders(env, rows, signal) {
  const held = rows.filter((row) => row.session !== undefined);
  const names = held.map((row) => `\x1esession/${row.session}`);
  const sessions = await lookUp("names", names, {env_id: env, node: true}, signal);
  held.forEach((row, i) => { row.holder = origin(sessions[i]?.node); });
}

export async function getValues(signal) {
  const of = wanted;
  try {
    const {stored, isCut} = await getStored(of, signal);
    const rows = assemble(stored, await getNotes(of.env, stored, signal));
    await addHolders(of.env, rows, signal);
    return {of, rows, isCut};
  } catch (error) {
    if (error.status < 500) {
      return {of}; // the refusal is shown with the names, and another search may be allowed
    }
    throw error;
  }
}

function addressOf(key) {
  const {env, prefix, name} = wanted;
  return `#${new URLSearchParams({env, prefix, ...(name !== null && {name}), key})}`;
}

// Returns what to say about the table.
export function showValues({of, rows, isCut}) {
  const doubt = isCurrent() ? undefined : cannotTell("which values exist");
  if (of !== wanted || rows === undefined) {
    return doubt ?? "";
  }
  fill("values", rows.map((v) => [
    [v.key, "name", addressOf(v.key)], [String(v.size), "number"], [String(v.revision), "number"],
    [v.holder ?? "", "pairs"]]));
  say("values-more", isCut ? `These are the first ${rows.length}. Show more` : "");
  return rows.length === 0 ? doubt ?? "No value matches the search." : "";
}
