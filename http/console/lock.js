// The lock on a single name: who holds it, who waits, and what delays the next grant.

import {getStale} from "./api.js";
import {byId, duration, fill, say} from "./dom.js";
import {mayHaveExpired} from "./freshness.js";
import {isOfGateway} from "./gateway.js";
import {liveNode, origin, ownerCells} from "./nodes.js";
import {colourOfCondition, describeOperation} from "./timeline.js";

const WAITERS_MAX = 20; // rows

let wanted; // {env, name}; name: null if the page shows many names

const isWaiting = (ticket) => ticket.state === "waiting";

export function startLock({env, name}) {
  wanted = {env, name};
  byId("lock").hidden = true;
  byId("to-timeline").href = `#${new URLSearchParams({view: "singletons", env, name})}`;
  say("lock-note", "");
}

// A refusal is shown with the names already.
async function getList(kind, {env, name}, signal) {
  try {
    return await getStale(`/api/${kind}`, {env_id: env, name}, signal);
  } catch (error) {
    if (error.status < 500) {
      return {[kind]: []};
    }
    throw error;
  }
}

// Returns what was asked for, its pause and condition, the tickets to show with their nodes, how many wait in all, and
// whether all of them are disconnected or drained waiters.
export async function getLock(signal) {
  const of = wanted;
  if (of.name === null) {
    return {of, tickets: [], waiters: 0};
  }
  const [{locks, heard}, {singletons: [singleton]}] = await Promise.all(
    [getList("locks", of, signal), getList("singletons", of, signal)]);
  const waiting = locks.filter(isWaiting);
  const shown = [...locks.filter((t) => !isWaiting(t)), ...waiting.slice(0, WAITERS_MAX)];
  const tickets = await Promise.all(shown.map(async (t) => ({...t, heard, node: await getNode(t.node_id, signal)})));
  const {pause, condition} = singleton ?? {};
  const isDeserted = locks.every((t) => t.connected === false || t.drained);
  return {of, pause, condition, tickets, waiters: waiting.length, isDeserted};
}

// undefined: it cannot be read. The ticket is shown without its host then.
async function getNode(id, signal) {
  return liveNode(id) ?? await getStale(`/api/nodes/${id}`, {}, signal).catch(() => undefined);
}

// Why this ticket prevents the next grant, and what ends that; "": it holds or waits.
function explain({state, node_id, node, ttl_ms}) {
  const holder = isOfGateway(node) ? "A session" : `Node ${node_id}`;
  switch (state) {
  case "held":
  case "waiting":
    return "";
  case "registered":
    return `${holder} has the name without a lock. That ends when the name is removed, or the lease of the node ends.`;
  case "lost":
    return `Node ${node_id} has lost the name, but may still work. That ends when it releases the lock, or its lease ends. `
      + `Only if all its work has stopped: callsign node down --force ${node_id}.`;
  case "expiring":
    return `${holder} had the name, and may still work. That ends by itself within ${duration(ttl_ms)}; `
      + "a new leader of the cluster restarts this time.";
  default:
    return `It waits for node ${node_id}.`;
  }
}

// A lock that is no singleton has no condition.
function describe(ticket, place, condition = "running") {
  if (ticket.state === "held") {
    const text = condition === "running" ? "held" : `held, ${condition}`;
    return mayHaveExpired(ticket.heard, ticket.node?.ttl_ms) ? [`was ${text}`, "warn"] : [text, colourOfCondition(condition)];
  }
  if (!isWaiting(ticket)) {
    return [ticket.state, "warn"];
  }
  const marks = [ticket.connected === false && "not connected", ticket.drained && "drained"].filter(Boolean);
  return [[`waiter ${place}`, ...marks].join(", "), marks.length === 0 ? "" : "quiet"];
}

function explainDeserted(tickets) {
  if (tickets.some((t) => t.drained)) {
    return "No waiter outside of drained hosts is connected. That ends with the drain.";
  }
  return "No waiter is connected. That ends when one of them connects again, or another one asks for it.";
}

// The attributes of a live node may be those of a later run than the one that expires.
const originOf = ({state, node}) => state === "expiring" && node?.state === "up" ? "" : origin(node);

// Returns what to say about the table.
export function showLock({of, pause, condition, tickets, waiters, isDeserted}) {
  if (of !== wanted) {
    return ""; // the page shows another name by now
  }
  const first = tickets.findIndex(isWaiting);
  const reasons = isDeserted && pause === undefined
    ? [explainDeserted(tickets)]
    : tickets.map(explain).filter(Boolean);
  if (pause !== undefined) {
    reasons.unshift(`${describeOperation(pause)}. That ends with callsign resume.`);
  }
  byId("lock").hidden = tickets.length === 0 && pause === undefined;
  say("lock-why", reasons.length === 0 ? "" : `The lock is not granted yet. ${reasons.join(" ")}`);
  fill("tickets", tickets.map((t, i) => [
    describe(t, i - first + 1, condition), [originOf(t), "pairs"], ...ownerCells(t, t.node)]));
  return waiters > WAITERS_MAX ? `${waiters - WAITERS_MAX} more wait.` : "";
}
