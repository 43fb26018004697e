// Requests to this replica. The token stays in this tab: no cookie, no address.

import {noteHeard} from "./freshness.js";

// A proxy may serve the consoles of several clusters under different paths of one origin.
export const BASE = new URL(".", location.origin + location.pathname).href.slice(0, -1);

const KEY = `callsign-token ${BASE}`;
const LOOKUP_MAX = 30; // even the longest keys then fit in one request

export class Refused extends Error {
  constructor(status, problem) {
    super(problem?.detail ?? problem?.message ?? `the replica returned HTTP ${status}`);
    this.status = status;
    this.code = problem?.code;
  }
}

export const hasToken = () => sessionStorage.getItem(KEY) !== null;

export function setToken(token) {
  if (token === "") {
    sessionStorage.removeItem(KEY);
  } else {
    sessionStorage.setItem(KEY, token);
  }
}

async function ask(path, signal, request = {}) {
  const headers = hasToken() ? {Authorization: `Bearer ${sessionStorage.getItem(KEY)}`} : {};
  const answer = await fetch(BASE + path, {...request, signal, headers, cache: "no-store", credentials: "same-origin"});
  if (!answer.ok) {
    let problem;
    try {
      problem = await answer.json();
    } catch {
      problem = undefined; // not one of ours: the status has to do
    }
    throw new Refused(answer.status, problem);
  }
  return answer;
}

// Ids go up to 2^64 - 1, and numbers of this language are exact only up to 2^53:
// the replica sends ids as strings.
function withQuery(path, query) {
  return `${path}?${new URLSearchParams({...query, ids: "string"})}`;
}

// What this replica knows, also without a majority. `heard` is when that was last up to date, by
// the clock of this page.
export async function getStale(path, query, signal) {
  const asked = Date.now();
  const answer = await ask(withQuery(path, {...query, consistency: "stale"}), signal);
  const age_ms = Number(answer.headers.get("Callsign-Staleness-Ms"));
  const heard = age_ms > asked ? -Infinity : asked - age_ms;
  if (answer.headers.has("Callsign-Staleness-Ms")) {
    noteHeard(heard); // on a slow link, a whole turn of requests takes too long
  }
  return {...await answer.json(), heard};
}

// Returns the entry or value for each of the "names" or "keys", or null if it has none.
export async function lookUp(kind, wanted, query, signal) {
  const path = withQuery(kind === "names" ? "/api/lookup" : "/api/lookup/values", {...query, consistency: "stale"});
  const found = [];
  while (found.length < wanted.length) {
    const body = JSON.stringify({[kind]: wanted.slice(found.length, found.length + LOOKUP_MAX)});
    const page = await (await ask(path, signal, {method: "POST", body})).json();
    found.push(...page.entries ?? page.values);
  }
  return found;
}

// The contents of a value, which come in base64.
export function bytesOf({value}) {
  const binary = atob(value);
  return new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i));
}

export const textOf = (value) => new TextDecoder().decode(bytesOf(value));

export async function getCluster(signal) {
  return (await ask(withQuery("/api/cluster", {}), signal)).json();
}

export async function getUsage(signal) {
  return (await ask(withQuery("/api/usage", {}), signal)).json();
}

export async function getText(path, signal) {
  return (await ask(path, signal)).text();
}

// Calls onEvent({event, data}) for each event of a stream until it ends, or until
// onEvent throws.
export async function stream(query, signal, onEvent) {
  const answer = await ask(withQuery("/api/watch", query), signal);
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    let rest = "";
    for (;;) {
      const {value, done} = await reader.read();
      if (done) {
        return;
      }
      const blocks = (rest + value).split("\n\n");
      rest = blocks.pop();
      blocks.map(read).filter((event) => event.data !== undefined).forEach(onEvent);
    }
  } finally {
    reader.cancel().catch(() => {}); // it may have ended
  }
}

function read(block) {
  const event = {event: "message"};
  for (const line of block.split("\n")) {
    const [, field, value] = /^(\w*):? ?(.*)$/s.exec(line);
    if (field === "data" || field === "event") {
      event[field] = value;
    }
  }
  return event;
}
