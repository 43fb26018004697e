// The names of one environment that begin with a text, or a single name with its
// history. The first ones are read as a list, which needs no majority; then
// GET /api/watch keeps them up to date. When the replica or the majority is lost,
// the names stay: freshness.js says how old they are.
//
// A browser has only six connections to a replica. So only the page that was used last
// has a stream. Other visible pages read the list each second, and hidden ones nothing.

import {BASE, getStale, hasToken, stream} from "./api.js";
import {addChange, drawChanges, noteOwner, showReach, startChanges} from "./changes.js";
import {cluster} from "./cluster.js";
import {byId, fill, say} from "./dom.js";
import {cannotTell, isCurrent} from "./freshness.js";
import {getUsersPage, isInternal} from "./gateway.js";
import {startLock} from "./lock.js";
import {liveNode, origin, ownerCells} from "./nodes.js";
import {startServices} from "./services.js";
import {startValues} from "./values.js";
import {address, currentView, defaultEnv} from "./views.js";

const PAGE = 500;
const DRAW_MS = 200;
const FRESH_MS = 2000; // how long a change is marked
const RETRY_MS = 1000;
const SILENCE_MS = 12000; // a stream has a bookmark every 5 s

const otherPages = new BroadcastChannel("stream");
let hasStream = true;
let silence; // timer
let isFollowing = false;

export const namesAreOld = () => loaded !== undefined && !isFollowing;

let wanted; // {env, prefix, name}; name: null, or the single one
let pages = 1;
let controller = new AbortController();

const entries = new Map(); // name -> entry, with the time of its change
let loaded; // revision of the list; undefined: it has not come yet
let last; // the name at the end of the list; null: all names are here
let seen; // revision up to which the stream went
let hasInternal = false; // names of gateways were left out
let scheduled = false;

// The order of the replicas is by code points. JavaScript has another one above U+FFFF.
function order(a, b) {
  let i = 0;
  while (i < a.length && a[i] === b[i]) {
    i++;
  }
  return (a.codePointAt(i) ?? -1) - (b.codePointAt(i) ?? -1);
}

// The address of the page with these names: it can be sent to a colleague.
function addressOf({env, prefix, name = null}) {
  return `#${new URLSearchParams({env, prefix, ...(name !== null && {name})})}`;
}

const historyOf = (name) => addressOf({...wanted, name});

// --- Showing ------------------------------------------------------------------

function describeNone() {
  const {env, prefix, name} = wanted;
  if (!isCurrent()) {
    return cannotTell("which names are registered");
  }
  if (name !== null) {
    return `“${name}” is not registered in environment ${env}.`;
  }
  if (prefix !== "") {
    return `No name in environment ${env} begins with “${prefix}”.`;
  }
  if (hasInternal) {
    return `No names are registered in environment ${env}, except the internal ones of gateways.`;
  }
  return cluster.names > 0
    ? `No names are registered in environment ${env}. Other environments have ${cluster.names}.`
    : "No names are registered yet. To register one:";
}

function describe() {
  const isKnown = loaded !== undefined && cluster !== undefined;
  const isEmpty = cluster !== undefined && entries.size === 0 && (isKnown || !isCurrent());
  const access = (location.protocol === "https:" ? " --cacert ca.crt" : "")
    + (hasToken() ? " -H 'Authorization: Bearer TOKEN'" : "");
  say("none", isEmpty ? describeNone() : "");
  say("first", isEmpty && isCurrent() && cluster.names === 0 && wanted.prefix === "" && wanted.name === null
    ? `curl${access} ${BASE}/api/registry -d '{"name":"my/name","node_id":1,"process_id":42}'` : "");
  byId("more").hidden = !isKnown || last === null;
  byId("more").textContent = `These are the first ${entries.size}. Show more`;
}

function draw() {
  const now = Date.now();
  scheduled = false;
  fill("entries", [...entries.values()].sort((a, b) => order(a.name, b.name)).map((e) => {
    const node = liveNode(e.node_id) ?? e.node;
    const cells = [[e.name, "name", historyOf(e.name)], [origin(node), "pairs"], ...ownerCells(e, node),
      [String(e.revision), "number"]];
    cells.className = now - e.at < FRESH_MS ? "fresh" : "";
    return cells;
  }));
  describe();
  drawChanges(historyOf);
}

// Many events a second are one drawing.
export function redraw() {
  if (!scheduled) {
    scheduled = true;
    setTimeout(draw, DRAW_MS);
  }
}

// --- Changes ------------------------------------------------------------------

// The later pages of the list may be newer than an event.
function isNews(entry, change) {
  return !(entry?.revision >= change.revision);
}

function apply(event, change) {
  if (event === "node_down") {
    for (const [name, entry] of entries) {
      if (entry.node_id === change.node_id && isNews(entry, change)) {
        entries.delete(name);
      }
    }
  } else if (isNews(entries.get(change.name), change)) {
    if (event === "remove") {
      entries.delete(change.name);
    } else if (last === null || order(change.name, last) <= 0) {
      entries.set(change.name, {...change, at: Date.now()});
    }
  }
}

function onEvent({event, data}) {
  const change = JSON.parse(data);
  if (event === "reset" || entries.size > (pages + 1) * PAGE) {
    seen = undefined;
    throw new Error("reading the list again");
  }
  seen = change.revision;
  noteNews();
  if (!["put", "remove", "node_down"].includes(event)) {
    return;
  }
  if (wanted.name === null && isInternal(change.name ?? "")) {
    hasInternal = true;
    return;
  }
  change.node &&= {...change.node, node_id: change.node_id}; // as in lists
  const isOld = change.revision <= loaded;
  if (!isOld) {
    apply(event, change);
  }
  addChange(event, change, isOld, wanted.name !== null);
  redraw();
}

// --- Watching -----------------------------------------------------------------

function noteNews() {
  isFollowing = true;
  clearTimeout(silence);
  silence = setTimeout(watch, SILENCE_MS);
}

async function load(signal) {
  const {env, prefix, name} = wanted;
  // Of the names that begin with a name, that name is the first.
  const query = {env_id: env, prefix: name ?? prefix, node: true, attributes: true,
    limit: name === null ? PAGE : 1};
  let found = [];
  let answer;
  let revision;
  do {
    answer = await getUsersPage("/api/registry", {...query, ...(answer && {cursor: answer.next})}, signal);
    revision ??= answer.revision;
    found.push(...name === null ? answer.items : answer.entries);
    hasInternal ||= answer.items.length < answer.entries.length;
  } while (answer.next !== undefined && found.length < (name === null ? pages * PAGE : 1));
  last = name === null && answer.next !== undefined ? found.at(-1).name : null;
  if (name !== null) {
    found = found.filter((entry) => entry.name === name);
  }
  entries.clear();
  found.forEach((entry) => entries.set(entry.name, entry));
  found.forEach(noteOwner);
  loaded = revision;
  noteNews();
  redraw();
}

// After which revision to watch: a single name from the first change that the
// replica remembers, the others from where the last stream ended.
async function findBeginning(signal) {
  if (wanted.name !== null) {
    startChanges(wanted.name);
    const {since} = await getStale("/api/history", {env_id: wanted.env, name: wanted.name, limit: 1}, signal);
    showReach(since);
    return since.revision;
  }
  const after = seen <= loaded ? seen : loaded;
  seen = undefined; // if that revision is not known any more, the next attempt begins at the list
  return after;
}

async function follow(signal) {
  await load(signal);
  if (!hasStream) {
    byId("stream").textContent = "another window is watching: changes are listed when you return here";
    return;
  }
  const after = await findBeginning(signal);
  const {env, prefix, name} = wanted;
  byId("stream").textContent = "watching";
  await stream({env_id: env, after, node: true, consistency: "stale", ...(name === null ? {prefix} : {name})},
    signal, onEvent);
}

// Begins again after each failure, until something else is wanted.
async function watch() {
  controller.abort();
  controller = new AbortController();
  const {signal} = controller;
  clearTimeout(silence);
  isFollowing = false;
  while (!signal.aborted && !document.hidden) {
    try {
      await follow(signal);
    } catch (error) {
      if (signal.aborted) {
        return;
      }
      isFollowing = false;
      byId("stream").textContent = error.status === undefined ? "connecting" : `not watching: ${error.message}`;
      if (error.status < 500) {
        return; // asking again would not help
      }
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

function takeStream() {
  if (!document.hidden) {
    hasStream = true;
    otherPages.postMessage("taken");
  }
  watch();
}

otherPages.addEventListener("message", () => {
  hasStream = false;
  watch();
});
document.addEventListener("visibilitychange", takeStream);
window.addEventListener("focus", () => {
  if (!hasStream) {
    takeStream();
  }
});

// The names that the address of the page selects. Other views keep the last selection.
function selection() {
  if (wanted !== undefined && currentView() !== "names" && location.hash !== "") {
    return wanted;
  }
  const query = currentView() === "names" ? address() : new URLSearchParams();
  return {env: query.get("env") ?? defaultEnv, prefix: query.get("prefix") ?? "", name: query.get("name")};
}

// A change of the view alone keeps the names, which cannot be read again during an outage.
export function showIfChanged() {
  if (addressOf(selection()) !== addressOf(wanted)) {
    show();
  }
}

// Forgets the last selection, for a new default environment.
export function showDefault() {
  wanted = undefined;
  show();
}

export function show() {
  const former = wanted;
  wanted = selection();
  const isSameSearch = wanted.env === former?.env && wanted.prefix === former.prefix;
  byId("to-names").href = addressOf(wanted);
  byId("env").value = wanted.env;
  byId("prefix").value = wanted.prefix;
  byId("all").hidden = wanted.name === null;
  byId("all").href = addressOf({...wanted, name: null});
  pages = isSameSearch ? pages : 1;
  hasInternal = false;
  entries.clear();
  loaded = undefined;
  last = null;
  seen = undefined;
  startChanges(wanted.name);
  startLock(wanted);
  startServices(wanted);
  startValues(wanted, isSameSearch);
  byId("stream").textContent = "connecting";
  redraw();
  takeStream();
}

export function search() {
  const target = addressOf({env: byId("env").value.trim() || defaultEnv, prefix: byId("prefix").value});
  if (target !== location.hash) {
    history.pushState(null, "", target);
  }
  show();
}

export function showMore() {
  pages++;
  watch();
}
