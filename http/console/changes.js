// Recent changes while the page was open; for a single name also what the replica
// remembers from before.

import {byId, clock, fill} from "./dom.js";

const SHOWN_MAX = 200;

let kept = []; // {event, change, isOld, at}, oldest first
let holder; // of the single name: its node; null: none; undefined: not known yet

const owner = (o) => `${o.node_id} / ${o.process_id}`;

export function startChanges(name) {
  kept = [];
  holder = undefined;
  byId("changes").parentElement.classList.toggle("single", name !== null);
  byId("changes-title").textContent = name === null ? "Recent changes" : `History of ${name}`;
}

// The end of a node concerns a single name only if that was held by the node. Until
// its first own change nothing tells who held it, so all ends are kept.
function concerns(event, change, isSingle) {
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

function describe(event, change) {
  if (event === "node_down") {
    return [`node ${change.node_id} down: ${change.removed} names removed`, "bad"];
  }
  if (event === "remove") {
    return [`removed: ${owner(change.previous)}`, "bad"];
  }
  return [change.previous ? `${owner(change.previous)} → ${owner(change)}` : `registered: ${owner(change)}`, "good"];
}

// isOld: from before the page was opened. Nothing tells when that was.
export function addChange(event, change, isOld, isSingle) {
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
    [isOld ? "earlier" : clock(new Date(at).toISOString()), "quiet time"],
    [String(change.revision), "number quiet"],
    change.name === undefined ? [""] : [change.name, "name", linkOf(change.name)],
    describe(event, change)]));
}
