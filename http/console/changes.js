// Recent changes while the page was open; for a single name also what the replica
// remembers from before.

import {byId, clock, fill, say, visible} from "./dom.js";
import {isGatewayId, isOfGateway} from "./gateway.js";
import {liveNode, origin} from "./nodes.js";

const SHOWN_MAX = 200;
const OWNERS_MAX = 10000;
const FAULTS = ["lease_expired", "new_incarnation"]; // the other causes are requests

let kept = []; // {event, change, isOld, at}, oldest first
let holder; // of the single name: its node; null: none; undefined: not known yet

// A removal has only the id of its node. So the page remembers the nodes of the names that it has
// seen, if their ids could be a gateway's.
const owners = new Map(); // id -> node, the oldest first

export function noteOwner({node_id, node}) {
  if (node !== undefined && isGatewayId(node_id)) {
    owners.delete(node_id);
    owners.set(node_id, node);
  }
  if (owners.size > OWNERS_MAX) {
    owners.delete(owners.keys().next().value);
  }
}

const nodeOf = (id) => owners.get(id) ?? liveNode(id);

const owner = (o) => isOfGateway(nodeOf(o.node_id)) ? "session" : `${o.node_id} / ${o.process_id}`;

// Whether a node that has ended is probably a gateway's, and had no name that the page has seen.
function isInternalEnd({node_id}) {
  const node = liveNode(node_id);
  return isGatewayId(node_id) && !owners.has(node_id) && (node === undefined || isOfGateway(node));
}

export function startChanges(name) {
  kept = [];
  holder = undefined;
  say("reach", "");
  byId("changes").parentElement.classList.toggle("single", name !== null);
  byId("changes-title").textContent = name === null ? "Recent changes" : `History of ${visible(name)}`;
}

// The end of a node concerns a single name only if that was held by the node. Until
// its first own change nothing tells who held it, so all ends are kept.
function concerns(event, change, isSingle) {
  if (event === "node_down" && isInternalEnd(change)) {
    return false;
  }
  if (!isSingle) {
    return true;
  }
  if (event !== "node_down") {
    kept = holder === undefined ? [] : kept;
    holder = event === "put" ? change.node_id : null;
    return true;
  }
  const concerned = holder === undefined || holder === change.node_id;
  holder = concerned && holder !== undefined ? null : holder;
  return concerned;
}

// The new holder, with the host that its node had at that time.
function newOwner(change) {
  const where = origin(change.node);
  return where === "" ? owner(change) : `${where} (${owner(change)})`;
}

function describe(event, change) {
  const colour = FAULTS.includes(change.cause) ? "bad" : "";
  if (event === "node_down" && isOfGateway(nodeOf(change.node_id))) {
    return [`session ended (${origin(nodeOf(change.node_id)) || "unknown host"}): its names were removed`, colour];
  }
  if (event === "node_down") {
    const noun = Number(change.removed) === 1 ? "name" : "names";
    return [`node ${change.node_id} down: ${change.removed} ${noun} removed`, colour];
  }
  if (event === "remove") {
    return [`removed: ${owner(change.previous)}`, colour];
  }
  return [change.previous ? `${owner(change.previous)} → ${newOwner(change)}` : `registered: ${newOwner(change)}`, "good"];
}

// Of a change without a time, only those since the page was opened have one.
function when({change, isOld, at}) {
  if (change.time !== undefined) {
    return change.time.slice(0, 10) === new Date().toISOString().slice(0, 10)
      ? clock(change.time) : `${change.time.slice(0, 10)} ${clock(change.time)}`;
  }
  return isOld ? "earlier" : clock(new Date(at).toISOString());
}

const why = ({cause = "", by}) => cause.replaceAll("_", " ") + (by === undefined ? "" : ` by ${by}`);

// since: that of GET /api/history.
export function showReach({revision, time, cause, by}) {
  const start = cause === undefined ? `revision ${revision}` : `the ${why({cause, by})}`;
  say("reach", revision === 0 ? "The history reaches back to the start of the cluster."
    : `The history reaches back to ${start}${time === undefined ? "" : `, at ${time}`}.`);
}

// isOld: from before the page was opened.
export function addChange(event, change, isOld, isSingle) {
  noteOwner(change);
  if (concerns(event, change, isSingle)) {
    kept.push({event, change, isOld, at: Date.now()});
    if (kept.length > 2 * SHOWN_MAX) {
      kept = kept.slice(-SHOWN_MAX);
    }
  }
}

// linkOf: returns the address with the history of a name.
export function drawChanges(linkOf) {
  fill("changes", kept.slice(-SHOWN_MAX).reverse().map(({event, change, isOld, at}) => [
    [when({change, isOld, at}), "quiet time"],
    [String(change.revision), "number quiet"],
    change.name === undefined ? [""] : [change.name, "name", linkOf(change.name)],
    describe(event, change),
    [why(change), "quiet"]]));
}
