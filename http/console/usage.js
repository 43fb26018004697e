// What the largest clients and environments use, as in callsign top.

import {fill} from "./dom.js";

function fillCounts(id, rows, [key, ...counts]) {
  fill(id, rows.map((row) => [
    [row[key]],
    ...counts.map((count) => [String(row[count]), "number"]),
  ]));
}

// Returns what to say about the tables.
export function showUsage(usage) {
  fillCounts("usage-clients", usage.clients,
    ["client", "requests", "refusals", "streams", "connections", "leases"]);
  fillCounts("usage-environments", usage.environments,
    ["env_id", "names", "names_bytes", "values", "values_bytes", "tickets", "claims"]);

  const notes = [];
  if (usage.replicas_counted < usage.replicas) {
    notes.push(`Only ${usage.replicas_counted} of ${usage.replicas} replicas are counted.`);
  }
  if (usage.truncated) {
    notes.push("Only the largest users are counted.");
  }
  return notes.join(" ");
}
