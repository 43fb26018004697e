// What runs where. The table has the singletons that ended badly, and then the first of the others.
// The header counts those that run nowhere, in every view and whatever the filter is.

import {getStale} from "./api.js";
import {cluster, showAttention} from "./cluster.js";
import {byId, fill, say, span} from "./dom.js";
import {describeOperation, hostOf, showTimeline} from "./timeline.js";
import {address, chooseStartPage, currentView} from "./views.js";

const LEVEL = 16; // the feature level with records of singletons
const ROWS = 200; // at first, and for each "Show more"
const PAGE_MAX = 1000;
const TIMEOUT_MS = 5000; // for each page
const REST_FACTOR = 5; // the pause after a survey, as a multiple of its duration

let wanted; // {env, prefix, host, name}; "": any
let rowsMax = ROWS;
let listed; // {items, isCut, now}: the first ones that match; undefined: the request was refused
let overview = {items: []}; // the last such list without a filter
let surveyed = {items: []}; // the last unfiltered list of all that ended badly
let nextSurvey = 0; // time

const lacksRecords = () => cluster.ready && cluster.level < LEVEL;
const isFiltered = () => Object.values(wanted).some(Boolean);
const runsNowhere = (singleton) => singleton.state === "free" && singleton.last_end?.bad === true;
const withoutEmpty = (object) => Object.fromEntries(Object.entries(object).filter(([, value]) => value !== ""));
const addressOf = (filter) => `#${new URLSearchParams({view: "singletons", ...withoutEmpty(filter)})}`;

// --- Reading ------------------------------------------------------------------

// A page may be short or empty, and still not be the last one.
async function getFirst(query, count) {
  const items = [];
  let page;
  do {
    const position = {limit: Math.min(count - items.length, PAGE_MAX), ...(page && {cursor: page.next})};
    page = await getStale("/api/singletons", {...query, ...position}, AbortSignal.timeout(TIMEOUT_MS));
    items.push(...page.singletons);
  } while (page.next !== undefined && items.length < count);
  return {items, isCut: page.next !== undefined, now: Date.parse(page.now)};
}

// Reads all singletons that ended badly, if that is due. They may be thousands, so do not wait for it.
export async function surveySingletons() {
  const began = performance.now();
  if (lacksRecords()) {
    showAttention(0);
    return;
  }
  if (began < nextSurvey) {
    return;
  }
  nextSurvey = Infinity;
  try {
    surveyed = await getFirst({all_envs: true, attention: true}, Infinity);
  } catch (error) {
    nextSurvey = 0;
    say("survey-note", `Cannot tell which singletons ended badly: ${error.message}`);
    showAttention(surveyed.items.filter(runsNowhere).length || undefined);
    return;
  }
  nextSurvey = performance.now() + REST_FACTOR * (performance.now() - began);
  say("survey-note", "");
  showAttention(surveyed.items.filter(runsNowhere).length);
  draw();
}

export async function getSingletons(signal) {
  const of = wanted;
  const {env, prefix, host, name} = of;
  if (lacksRecords()) {
    return {of, refusal: `The cluster records singletons from feature level ${LEVEL}, and is at level ${cluster.level}. `
      + "Finish the upgrade of all replicas. Until then, locks are shown with the names."};
  }
  try {
    if (name === "") {
      const scope = env === "" ? {all_envs: true} : {env_id: env};
      return {of, list: await getFirst(withoutEmpty({...scope, prefix, host}), rowsMax)};
    }
    const list = await getFirst({env_id: env, name}, 1);
    return {of, list, history: await getStale("/api/history", {env_id: env, name, limit: 1}, signal)};
  } catch (error) {
    if (error.status < 500) {
      return {of, refusal: `Unavailable: ${error.message}`}; // another filter may be allowed
    }
    throw error;
  }
}

// --- Showing ------------------------------------------------------------------

function matches({env_id, name, holder, last_end, standbys = []}) {
  const hosts = [holder ?? last_end, ...standbys].map((one) => one?.host);
  return ["", env_id].includes(wanted.env)
    && ["", name].includes(wanted.name)
    && ["", ...hosts].includes(wanted.host)
    && name.startsWith(wanted.prefix);
}

// Those that run nowhere, then those that have recovered, each with the latest end first.
function worstFirst(a, b) {
  const badEnd = ({last_end}) => last_end?.bad ? Date.parse(last_end.end) : 0;
  return runsNowhere(b) - runsNowhere(a) || badEnd(b) - badEnd(a);
}

function stateCell(singleton) {
  if (runsNowhere(singleton)) {
    return ["runs nowhere", "bad state"];
  }
  const colour = {running: "good", free: "quiet"}[singleton.state] ?? "warn";
  return [singleton.state, `${colour} state`];
}

function describeStandbys({standbys = [], standby_count}) {
  const hosts = standbys.map((standby) => hostOf(standby) + (standby.connected === false ? " (not connected)" : ""));
  if (standby_count > standbys.length) {
    hosts.push(`${standby_count - standbys.length} more`);
  }
  return hosts.join(", ");
}

function endCell(singleton) {
  const {summary = "", bad} = singleton.last_end ?? {};
  if (singleton.pause !== undefined) {
    return [describeOperation(singleton.pause), "text warn"];
  }
  if (singleton.moving_to !== undefined) {
    return [`Moving to ${hostOf(singleton.moving_to)}`, "text warn"];
  }
  if (runsNowhere(singleton)) {
    return [summary, "text bad"];
  }
  return [summary, bad ? "text warn" : "text quiet"];
}

function rowOf(singleton, now) {
  const {env_id, name, holder, since} = singleton;
  const bound = holder?.held_before === undefined ? "" : "over ";
  return [
    [name, "name", addressOf({env: env_id, name})],
    stateCell(singleton),
    holder === undefined ? [""] : [hostOf(holder), "text", holder.host && addressOf({host: holder.host})],
    [since === undefined ? "" : `${bound}${span(now - Date.parse(since))} ago`, "time"],
    [describeStandbys(singleton), "text"],
    endCell(singleton),
    [env_id, "number quiet"],
  ];
}

function draw() {
  const items = [...surveyed.items.filter(matches), ...listed?.items ?? []];
  const unique = new Map(items.map((item) => [`${item.env_id}/${item.name}`, item]));
  const shown = [...unique.values()].sort(worstFirst).slice(0, rowsMax);
  const hasMore = listed?.isCut || unique.size > shown.length;
  fill("singletons", shown.map((item) => rowOf(item, listed?.now ?? surveyed.now)));
  byId("singletons").parentElement.hidden = shown.length === 0;
  say("singletons-more", hasMore && wanted.name === "" ? `These are the first ${shown.length}. Show more` : "");
}

function describeNone() {
  if (!cluster.ready) {
    return "This replica cannot tell which singletons exist.";
  }
  if (wanted.name !== "") {
    return `The cluster has no record of “${wanted.name}” as a singleton in environment ${wanted.env}.`;
  }
  if (isFiltered()) {
    return "No singleton matches the filter.";
  }
  return "There are no singletons yet. To start one: callsign run NAME -- COMMAND";
}

// Returns what to say about the table.
export function showSingletons({of, list, history, refusal}) {
  if (of !== wanted) {
    return ""; // the page has another filter by now
  }
  const hasAny = list?.items.length > 0;
  listed = list;
  if (!isFiltered()) {
    overview = list ?? overview;
    chooseStartPage(hasAny);
  }
  draw();
  showTimeline(history, list?.items[0]);
  return refusal ?? (hasAny ? "" : describeNone());
}

// Takes the filter from the address of the page. What is known and matches it stays in the table.
export function startSingletons() {
  const query = currentView() === "singletons" ? address() : new URLSearchParams();
  wanted = Object.fromEntries(["env", "prefix", "host", "name"].map((key) => [key, query.get(key) ?? ""]));
  const isSingle = wanted.name !== "";
  if (isSingle) {
    wanted.env ||= "1";
  }
  for (const field of byId("filter").querySelectorAll("input")) {
    field.value = wanted[field.name];
  }
  byId("filter").hidden = isSingle;
  byId("singleton-links").hidden = !isSingle;
  byId("to-lock").href = `#${new URLSearchParams({env: wanted.env, name: wanted.name})}`;
  rowsMax = ROWS;
  listed = {...overview, items: overview.items.filter(matches)};
  say("singletons-note", "");
  showTimeline(undefined);
  draw();
}

export function filterSingletons() {
  const {env, prefix, host} = Object.fromEntries(new FormData(byId("filter")));
  location.hash = addressOf({env: env.trim(), prefix, host: host.trim()});
}

export function wantMoreSingletons() {
  rowsMax += ROWS;
}
