// Nodes with a lease, and then those whose lease has ended.

import {getStale} from "./api.js";
import {duration, fill} from "./dom.js";
import {cannotTell, isCurrent, mayHaveExpired} from "./freshness.js";
import {isOfGateway, isSession} from "./gateway.js";

const [UP_MAX, DOWN_MAX] = [500, 100]; // rows

let live = new Map(); // id -> node

// Host name and pid from the attributes of a node, which may be undefined; "": it has neither.
export function origin(node) {
  const {"callsign.host": host, "consul.node": gateway, "callsign.pid": pid} = node?.attributes ?? {};
  return [host ?? gateway, pid && `pid ${pid}`].filter(Boolean).join(", ");
}

// The cells for the node and the process of an entry or ticket. A gateway's ids mean nothing to people.
export function ownerCells({node_id, process_id}, node) {
  return (isOfGateway(node) ? ["session", "–"] : [node_id, process_id]).map((text) => [text, "number"]);
}

// The node, if it is among the live ones of the table.
export const liveNode = (id) => live.get(id);

// Among many other nodes, a page may be short or empty, and still not be the last one.
async function getFirst(state, count, signal) {
  const nodes = [];
  let page;
  do {
    page = await getStale("/api/nodes", {state, limit: count - nodes.length, ...(page && {cursor: page.next})}, signal);
    nodes.push(...page.nodes);
  } while (page.next !== undefined && nodes.length < count);
  return {...page, nodes};
}

export async function getNodes(signal) {
  const [up, down] = await Promise.all([getFirst("up", UP_MAX, signal), getFirst("down", DOWN_MAX, signal)]);
  return {up, down};
}

function leaseCells({state, ttl_ms, lease_left_ms}, heard) {
  if (state === "up" && mayHaveExpired(heard, ttl_ms)) {
    return [["was up", "warn"], ["–", "number"]];
  }
  return [[state, state === "up" ? "good" : "bad"], [duration(lease_left_ms), "number"]];
}

// Returns what to say about the table.
export function showNodes({up, down}) {
  live = new Map(up.nodes.map((n) => [n.node_id, n]));
  // A node whose lease changed between the two requests is in both responses.
  const nodes = [...up.nodes, ...down.nodes.filter((n) => !live.has(n.node_id))];
  const shown = nodes.filter((n) => !isOfGateway(n) || (isSession(n) && n.state === "up"));
  fill("nodes", shown.map((n) => [
    [origin(n), "pairs"],
    [isOfGateway(n) ? `session ${n.attributes["consul.name"] ?? ""}` : n.node_id],
    ...leaseCells(n, up.heard),
    [isOfGateway(n) ? "–" : String(n.names), "number"],
    [n.address ?? ""]]));
  if (nodes.length === 0) {
    return isCurrent() ? "No node has taken a lease." : cannotTell("which nodes have a lease");
  }
  const cut = [[up, "live"], [down, "ended"]].filter(([page]) => page.next !== undefined)
    .map(([page, kind]) => `the first ${page.nodes.length} ${kind} nodes`);
  return [cut.length > 0 && `Only ${cut.join(" and ")} are shown; callsign node list shows all.`,
    shown.length < nodes.length && "Internal and ended leases of gateways are left out."].filter(Boolean).join(" ");
}
