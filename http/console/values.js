// The keys and sizes of the values that match the search. Their contents are never requested.

import {getStale} from "./api.js";
import {fill, say} from "./dom.js";

const ROWS_MAX = 200;

let wanted; // {env, prefix}

export function startValues({env, prefix, name}) {
  wanted = {env, prefix: name ?? prefix};
  fill("values", []);
  say("values-note", "");
}

export async function getValues(signal) {
  const of = wanted;
  const query = {env_id: of.env, prefix: of.prefix, keys_only: true, limit: ROWS_MAX};
  try {
    return {of, page: await getStale("/api/values", query, signal)};
  } catch (error) {
    if (error.status < 500) {
      return {of}; // the refusal is shown with the names, and another search may be allowed
    }
    throw error;
  }
}

// Returns what to say about the table.
export function showValues({of, page}) {
  if (of !== wanted || page === undefined) {
    return "";
  }
  fill("values", page.values.map((v) => [
    [v.key, "name"], [String(v.size), "number"], [String(v.revision), "number"]]));
  if (page.next !== undefined) {
    return `Only the first ${page.values.length} values are shown; callsign value list shows all.`;
  }
  return page.values.length === 0 ? "This replica has no value that matches the search." : "";
}
