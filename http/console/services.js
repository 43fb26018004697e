// The services that gateways have published in one environment, with their instances and health.
//
// An instance is a value, and its gateway lives while the name with the same key is registered. A
// kept copy of the value outlasts the gateway. The catalog can be large, so it has a loop of its own.

import {getStale, textOf} from "./api.js";
import {byId, fill, say} from "./dom.js";
import {cannotTell, isCurrent} from "./freshness.js";
import {KEPT, LIVE, NOTE} from "./gateway.js";

const ROWS_MAX = 500;
const PERIOD_MS = 1000;
const PAUSE_FACTOR = 4; // the pause after a read, relative to its duration
const TIMEOUT_MS = 5000; // of each request
const STYLES = {critical: "bad", unknown: "quiet", warning: "warn", passing: "good"}; // the worst first
const STATES = Object.keys(STYLES);

let view = {instances: []}; // also env; `revision` and `dueAt` once it is read; `failure` of the last read
let wasKnown = false; // at the last drawing

// --- Reading ------------------------------------------------------------------

const getPage = (path, query) => getStale(path, query, AbortSignal.timeout(TIMEOUT_MS));

// Returns the values or names below a prefix, by the rest of their keys.
async function getAll(path, env, prefix) {
  const found = new Map();
  let page;
  do {
    page = await getPage(path, {env_id: env, prefix, limit: 1000, ...(page && {cursor: page.next})});
    for (const item of page.entries ?? page.values) {
      found.set((item.name ?? item.key).slice(prefix.length), item);
    }
  } while (page.next !== undefined);
  return found;
}

function parse(value, isAlive) {
  const {Node, Address, Service, Checks} = JSON.parse(textOf(value));
  const failing = Checks.filter((check) => check.Status !== "passing");
  const address = Service.Address || Address;
  const bracketed = address.includes(":") ? `[${address}]` : address;
  if (!isAlive) {
    failing.unshift({Name: "gateway is down"});
  }
  const worst = failing.every((check) => check.Status === "warning") ? "warning" : "critical";
  return {
    service: String(Service.Name),
    id: String(Service.ID),
    health: failing.length === 0 ? "passing" : worst,
    host: String(Node),
    address: Service.Port ? `${bracketed}:${Service.Port}` : String(address),
    tags: (Service.Tags ?? []).join(", "),
    failing: failing.map((check) => check.Name).join(", "),
  };
}

// In this order of reads, an instance that is registered meanwhile does not look dead.
async function getInstances(env) {
  const kept = await getAll("/api/values", env, KEPT);
  const live = await getAll("/api/values", env, LIVE);
  const names = await getAll("/api/registry", env, LIVE);
  return [...new Map([...kept, ...live])].filter(([key]) => !key.includes(NOTE)).map(([key, value]) => {
    try {
      return parse(value, live.has(key) && names.has(key));
    } catch {
      return {service: key.split("/")[0], id: key, health: "unknown", host: "", address: "", tags: "",
        failing: "entry is malformed"};
    }
  });
}

async function refresh(of) {
  try {
    const {revision} = await getPage("/api/registry", {env_id: of.env, prefix: LIVE, limit: 1});
    if (revision !== of.revision || of.failure !== undefined) {
      of.instances = await getInstances(of.env);
    }
    of.revision = revision;
    of.failure = undefined;
  } catch (error) {
    of.failure = error;
  }
}

// Runs until another view replaces this one, or the replica refuses the token or the environment.
async function follow(of) {
  while (of === view && ![400, 401, 403].includes(of.failure?.status)) {
    let pause = PERIOD_MS;
    if (!document.hidden) {
      const begun = Date.now();
      await refresh(of);
      pause += Math.min(PAUSE_FACTOR * (Date.now() - begun), TIMEOUT_MS);
      of.dueAt = Date.now() + pause + TIMEOUT_MS;
      drawServices();
    }
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

// --- Showing ------------------------------------------------------------------

const isKnown = () => isCurrent() && view.failure === undefined && Date.now() < view.dueAt;

const {compare} = new Intl.Collator("en", {numeric: true});

function worstFirst(a, b) {
  return STATES.indexOf(a.health) - STATES.indexOf(b.health) || compare(a.service, b.service) || compare(a.id, b.id);
}

// Counts the instances in each state. Names of services are not case-sensitive.
function summarize(instances) {
  const services = new Map();
  for (const {service, health} of instances) {
    const counts = services.get(service.toLowerCase()) ?? {service, all: 0};
    counts.all++;
    counts[health] = (counts[health] ?? 0) + 1;
    services.set(service.toLowerCase(), counts);
  }
  return services;
}

function healthCell(text, health) {
  return isKnown() ? [text, STYLES[health]] : [`unknown (was ${text})`, "quiet"];
}

function serviceRow(counts) {
  const states = STATES.filter((state) => state in counts);
  const text = states.map((state) => `${counts[state]} ${state}`).join(", ");
  return [[counts.service, "name"], [counts.all, "number"], healthCell(text, states[0])];
}

function describe(matching) {
  if (view.failure !== undefined) {
    return `Unavailable: ${view.failure.message}`;
  }
  if (view.revision === undefined) {
    return "Reading the services…";
  }
  if (matching > ROWS_MAX) {
    return `Only ${ROWS_MAX} of ${matching} instances are shown, the worst first, and at most ${ROWS_MAX} services. `
      + "Use the filter, or callsign service list.";
  }
  if (!isKnown()) {
    return cannotTell("which services exist now");
  }
  if (view.instances.length === 0) {
    return `No gateway has published a service in environment ${view.env}.`;
  }
  return matching === 0 ? "No instance matches the filter." : "";
}

export function drawServices() {
  const filter = byId("services-filter").value.trim().toLowerCase();
  const matches = (instance) => Object.values(instance).some((text) => text.toLowerCase().includes(filter));
  const matching = view.instances.sort(worstFirst).filter(matches);
  const totals = summarize(view.instances); // a filter must not make a service look healthy
  wasKnown = isKnown();
  byId("catalog").hidden = view.instances.length === 0;
  fill("services", [...summarize(matching).keys()].slice(0, ROWS_MAX).map((name) => serviceRow(totals.get(name))));
  fill("instances", matching.slice(0, ROWS_MAX).map((i) => [
    [i.service, "name"], [i.id, "name"], healthCell(i.health, i.health), [i.host, "pairs"],
    [i.address, "pairs"], [i.tags, "pairs"], [i.failing, "pairs"]]));
  say("services-note", describe(matching.length));
}

// Call it on a timer.
export function expireServices() {
  if (isKnown() !== wasKnown) {
    drawServices();
  }
}

export function startServices({env}) {
  if (env !== view.env || view.revision === undefined || view.failure !== undefined) {
    view = {env, instances: []};
    drawServices();
    follow(view);
  }
}
