// What runs where. The table has the singletons that need attention, and then the first of the others.
// The header counts the alarms, starts and stops, in every view and whatever the filter is.

import {getStale} from "./api.js";
import {showAttention} from "./cluster.js";
import {byId, clock, fill, say, span} from "./dom.js";
import {cannotTell, isCurrent, mayHaveExpired} from "./freshness.js";
import {colourOfCondition, describeOperation, hostOf, showTimeline, vacantSince} from "./timeline.js";
import {address, chooseStartPage, currentView, defaultEnv} from "./views.js";

const ROWS = 200; // at first, and for each "Show more"
const PAGE_MAX = 1000;
const TIMEOUT_MS = 5000; // for each page
const REST_FACTOR = 5; // the pause after a survey, as a multiple of its duration
const SHORT_MS = 120000; // a holder that fails within this time may be folded
const FOLDED_MIN = 5; // with the first failure, the six changes of CallsignLockUnstable

// What the header says about one singleton, and about several; the worst comes first.
const ALARMS = new Map([
  ["runs nowhere", ["service runs nowhere", "services run nowhere"]],
  ["unstable", ["singleton is unstable", "singletons are unstable"]],
  ["failed", ["singleton has failed", "singletons have failed"]],
]);
// The header also counts these conditions. They are no alarms, but the singleton does not work.
const CHANGES = new Map([
  ["starting", ["singleton is starting", "singletons are starting"]],
  ["stopping", ["singleton is stopping", "singletons are stopping"]],
]);
const RANKS = [...ALARMS.keys(), undefined];

let wanted; // {env, prefix, host, name}; "": any
let rowsMax = ROWS;
let listed; // {items, isCut, drains, hasMoreDrains}: the first ones that match; undefined: the request was refused
let overview = {items: []}; // the last such list without a filter
let surveyed = {items: []}; // the last unfiltered list of all that need attention, start or stop
let nextSurvey = 0; // time
let shown = []; // the items in the table
let record; // the history of the wanted name

const isFiltered = () => Object.values(wanted).some(Boolean);
const withoutEmpty = (object) => Object.fromEntries(Object.entries(object).filter(([, value]) => value !== ""));
const addressOf = (filter) => `#${new URLSearchParams({view: "singletons", ...withoutEmpty(filter)})}`;

// --- Judging ------------------------------------------------------------------

// The holder with the newest result, which may be a job in its hold.
const resultOf = ({holder, last_end}) => holder?.finished === undefined ? last_end : holder;

const isOutdated = ({holder, heard, ttl_ms}) => holder !== undefined && mayHaveExpired(heard, ttl_ms);

// In a crash loop, the lock may have a holder nearly all the time.
function isUnstable({kind, condition, last_end, now}) {
  if (kind === "job" || (last_end?.count ?? 1) < FOLDED_MIN) {
    return false;
  }
  return condition === "starting" || now - Date.parse(last_end.end) < SHORT_MS;
}

// Returns a key of ALARMS, or undefined. Only a service is known to need a holder.
function alarmOf(singleton) {
  const {kind, condition, pause} = singleton;
  if (pause !== undefined) {
    return undefined;
  }
  if (condition === "down" || (condition === "registered" && kind === "service")) {
    return "runs nowhere";
  }
  if (condition === "free" || condition === "holding") {
    return resultOf(singleton)?.bad ? "failed" : undefined;
  }
  return isUnstable(singleton) ? "unstable" : undefined;
}

// By alarm, then those that have recovered, each with the latest bad end first.
function worstFirst(a, b) {
  const rank = (singleton) => RANKS.indexOf(alarmOf(singleton));
  const badEnd = (result) => result?.bad ? Date.parse(result.finished ?? result.end) : 0;
  return rank(a) - rank(b) || badEnd(resultOf(b)) - badEnd(resultOf(a));
}

// Returns "" if there is neither an alarm nor a change.
function describeSurvey() {
  const verdicts = surveyed.items.map((singleton) => alarmOf(singleton) ?? singleton.condition);
  return [...ALARMS, ...CHANGES].flatMap(([verdict, [one, several]]) => {
    const count = verdicts.filter((other) => other === verdict).length;
    return count === 0 ? [] : [`${count} ${count === 1 ? one : several}`];
  }).join(", ");
}

const hasAlarm = () => surveyed.items.some((singleton) => alarmOf(singleton) !== undefined);

// --- Reading ------------------------------------------------------------------

// A page may be short or empty, and still not be the last one. Each item gets `now`, the cluster's time,
// and two times of this page's clock: `received`, and `heard`, when it was last up to date.
async function getFirst(query, count) {
  const items = [];
  let page;
  do {
    const position = {limit: Math.min(count - items.length, PAGE_MAX), ...(page && {cursor: page.next})};
    page = await getStale("/api/singletons", {...query, ...position}, AbortSignal.timeout(TIMEOUT_MS));
    const times = {now: Date.parse(page.now), received: Date.now(), heard: page.heard};
    items.push(...page.singletons.map((item) => ({...item, ...times})));
  } while (page.next !== undefined && items.length < count);
  return {items, isCut: page.next !== undefined, drains: page.drains, hasMoreDrains: page.more_drains};
}

// Reads all singletons that need attention, if that is due. They may be thousands, so do not wait for it.
export async function surveySingletons() {
  const began = performance.now();
  if (began < nextSurvey) {
    return;
  }
  nextSurvey = Infinity;
  try {
    surveyed = await getFirst({all_envs: true, attention: true, changing: true}, Infinity);
  } catch (error) {
    nextSurvey = 0;
    say("survey-note", `Cannot tell which singletons need attention: ${error.message}`);
    showAttention(describeSurvey() || undefined, hasAlarm());
    return;
  }
  nextSurvey = performance.now() + REST_FACTOR * (performance.now() - began);
  say("survey-note", "");
  showAttention(describeSurvey(), hasAlarm());
  draw();
}

export async function getSingletons(signal) {
  const of = wanted;
  const {env, prefix, host, name} = of;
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

function stateCell(singleton) {
  const alarm = alarmOf(singleton);
  const {condition} = singleton;
  if (alarm !== undefined) {
    return [condition === "registered" ? condition : alarm, "bad state"];
  }
  if (isOutdated(singleton)) {
    return [`was ${condition}`, "warn state"];
  }
  return [condition, `${colourOfCondition(condition)} state`];
}

function describeStandby(standby) {
  const marks = [standby.connected === false && "(not connected)", standby.drained && "(drained)"];
  return [hostOf(standby), ...marks.filter(Boolean)].join(" ");
}

function describeStandbys({standbys = [], standby_count}) {
  const hosts = standbys.map(describeStandby);
  if (standby_count > standbys.length) {
    hosts.push(`${standby_count - standbys.length} more`);
  }
  return hosts.join(", ");
}

function endCell(singleton) {
  const {summary = "", bad} = resultOf(singleton) ?? {};
  if (singleton.pause !== undefined) {
    return [describeOperation(singleton.pause), "text warn"];
  }
  if (singleton.moving_to !== undefined) {
    return [`Moving to ${hostOf(singleton.moving_to)}`, "text warn"];
  }
  if (alarmOf(singleton) !== undefined) {
    return [summary, "text bad"];
  }
  if (singleton.holder?.restarts !== undefined) {
    return [singleton.holder.summary, "text warn"];
  }
  return [summary, bad ? "text warn" : "text quiet"];
}

function rowOf(singleton) {
  const {env_id, name, condition, holder, last_end, received} = singleton;
  const isVacant = ["free", "down"].includes(condition) && last_end !== undefined;
  const since = isVacant ? vacantSince(last_end) : singleton.since;
  const now = singleton.now + Date.now() - received;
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

// Shows the same data again, because it ages also while no response arrives.
export function expireSingletons() {
  fill("singletons", shown.map(rowOf));
  const one = listed?.items[0] ?? {};
  showTimeline(record, {...one, hasAlarm: alarmOf(one) !== undefined, isOutdated: isOutdated(one)});
}

function describeDrain({host, by, until, reason}) {
  const words = [`${host} is drained`, by && `by ${by}`, `until ${clock(until)} UTC`];
  return words.filter(Boolean).join(" ") + (reason ? `: ${reason}` : "");
}

function drawDrains({drains = [], hasMoreDrains}) {
  const rows = drains.map((drain) => [[describeDrain(drain), "text warn", addressOf({host: drain.host})]]);
  if (hasMoreDrains) {
    rows.push([["There are more drains. Filter by a host to see its drains.", "text quiet"]]);
  }
  fill("drains", rows);
  byId("drains").parentElement.hidden = rows.length === 0;
}

function draw() {
  const items = [...surveyed.items.filter(matches), ...listed?.items ?? []];
  const unique = new Map(items.map((item) => [`${item.env_id}/${item.name}`, item]));
  shown = [...unique.values()].sort(worstFirst).slice(0, rowsMax);
  const hasMore = listed?.isCut || unique.size > shown.length;
  expireSingletons();
  drawDrains(listed ?? {});
  byId("singletons").parentElement.hidden = shown.length === 0;
  say("singletons-more", hasMore && wanted.name === "" ? `These are the first ${shown.length}. Show more` : "");
}

function describeNone() {
  if (!isCurrent()) {
    return cannotTell("which singletons exist");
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
    return shown.length > 0 || isCurrent() ? "" : describeNone(); // the page has another filter by now
  }
  const hasAny = list?.items.length > 0;
  listed = list;
  record = history;
  if (!isFiltered()) {
    overview = list ?? overview;
    chooseStartPage(hasAny);
  }
  draw();
  return refusal ?? (hasAny ? "" : describeNone());
}

// Takes the filter from the address of the page. What is known and matches it stays in the table.
export function startSingletons() {
  const query = currentView() === "singletons" ? address() : new URLSearchParams();
  wanted = Object.fromEntries(["env", "prefix", "host", "name"].map((key) => [key, query.get(key) ?? ""]));
  const isSingle = wanted.name !== "";
  if (isSingle) {
    wanted.env ||= defaultEnv;
  }
  for (const field of byId("filter").querySelectorAll("input")) {
    field.value = wanted[field.name];
  }
  byId("filter").hidden = isSingle;
  byId("singleton-links").hidden = !isSingle;
  byId("to-lock").href = `#${new URLSearchParams({env: wanted.env, name: wanted.name})}`;
  const isList = !isSingle && currentView() === "singletons";
  if (isList && addressOf(wanted) !== byId("to-list").hash) {
    byId("to-list").href = addressOf(wanted);
    rowsMax = ROWS;
  }
  listed = {...overview, items: overview.items.filter(matches)};
  say("singletons-note", "");
  record = undefined;
  draw();
}

export function filterSingletons() {
  const {env, prefix, host} = Object.fromEntries(new FormData(byId("filter")));
  location.hash = addressOf({env: env.trim(), prefix, host: host.trim()});
}

export function wantMoreSingletons() {
  rowsMax += ROWS;
}
