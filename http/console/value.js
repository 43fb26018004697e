// The contents of the one value whose key is in the address of the page. No others are requested.

import {bytesOf, lookUp} from "./api.js";
import {byId, say, visible} from "./dom.js";
import {cannotTell, isCurrent} from "./freshness.js";
import {NOTE, parseNote} from "./gateway.js";
import {address, defaultEnv} from "./views.js";

let wanted = {key: null}; // {env, key}; key: null if no value is open

// Takes the key from the address of the page.
export function startValue() {
  const query = address();
  wanted = {env: query.get("env") ?? defaultEnv, key: query.get("key")};
  query.delete("key");
  byId("value").hidden = wanted.key === null;
  byId("value-close").href = `#${query}`;
  say("value-key", wanted.key ?? "");
  say("value-note", "");
  showContents("");
  byId("value-title").focus(); // no effect while it is hidden
}

// Returns the stored value or, if only a gateway's note stands for the key, that note.
export async function getValue(signal) {
  const of = wanted;
  if (of.key === null) {
    return {of};
  }
  const find = async (key) => (await lookUp("keys", [key], {env_id: of.env}, signal))[0];
  try {
    const value = await find(of.key);
    const note = value === null ? await find(of.key + NOTE) : null;
    return {of, value, note: note === null ? undefined : parseNote(note)};
  } catch (error) {
    if (error.status < 500) {
      return {of, refusal: `Unavailable: ${error.message}`}; // another key may be allowed
    }
    throw error;
  }
}

// Returns undefined unless the bytes are UTF-8 without control characters other than tabs and line ends.
function asText(bytes) {
  try {
    const text = new TextDecoder("utf-8", {fatal: true, ignoreBOM: true}).decode(bytes);
    return /[^\P{Cc}\t\n\r]/u.test(text) ? undefined : text.replace(/[^\t\n\r]+/g, visible);
  } catch {
    return undefined;
  }
}

const asHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

// An equal text stays in the page, because a selection is lost with it.
function showContents(text) {
  if (byId("value-contents").textContent !== text) {
    byId("value-contents").textContent = text;
  }
  byId("value-contents").hidden = text === "";
}

function describeMissing(note) {
  if (note?.parts !== undefined) {
    return "A gateway has stored this key in several parts. Read it through a gateway.";
  }
  if (note?.session !== undefined) {
    return "A session of a gateway holds this key, which has no contents.";
  }
  return isCurrent() ? `Environment ${wanted.env} has no value with this key.` : cannotTell("whether this value exists");
}

// Returns what to say about the value.
export function showValue({of, value, note, refusal}) {
  if (of !== wanted) {
    return isCurrent() ? "" : cannotTell("what this value contains");
  }
  if (!value) {
    showContents("");
    return refusal ?? describeMissing(note);
  }
  const bytes = bytesOf(value);
  const text = asText(bytes);
  showContents(text ?? asHex(bytes));
  byId("value-contents").classList.toggle("hex", text === undefined);
  const size = bytes.length === 1 ? "1 byte" : `${bytes.length} bytes`;
  return `Revision ${value.revision}, ${size}, ${text === undefined ? "in hexadecimal" : "as text"}.`;
}
