// The replicas, as the one that serves this page sees them.

import {byId, duration, fill, say} from "./dom.js";
import {isCurrent} from "./freshness.js";

const HEALTH = {ok: "good", degraded: "warn", no_quorum: "bad"};
const EVERYWHERE = ["0.0.0.0", "[::]"];

export let cluster; // the last answer
let answered; // when that was
let counted; // the last answer that was given with the registry loaded
let health; // [text, class, why] in the header
let alarms; // what is wrong with singletons; "": nothing; undefined: not known

function stateOf(member) {
  if (member.leader) {
    return isCurrent() ? ["leader", "good"] : ["was leader", "warn"];
  }
  if (member.id === cluster.id) {
    return [cluster.state, cluster.ready ? "" : "warn"];
  }
  return member.connected ? ["connected", ""] : ["unreachable", "bad"];
}

const split = (address) => /^(.*):(\d+)$/.exec(address)?.slice(1) ?? [];

// The console of another replica, with the same names. One that listens on all
// addresses of its machine is reached where the other replicas reach it.
function consoleOf(member) {
  const [host, port] = split(member.http_address);
  const [reached] = EVERYWHERE.includes(host) ? split(member.peer_address) : [host];
  return member.id === cluster.id || !reached
    ? undefined : `${location.protocol}//${reached}:${port}/${location.hash}`;
}

function countOf(member) {
  if (counted === undefined) {
    return "unknown";
  }
  return isCurrent() ? counted[member] : `was ${counted[member]}`;
}

function showFacts() {
  const hasLeader = isCurrent() && cluster.leader !== null;
  say("leader", `This is replica ${cluster.id}.${hasLeader ? ` The leader is replica ${cluster.leader}.` : ""}`);
  const facts = [
    ["Replica", cluster.id], ["Leader", cluster.leader ?? "unknown"],
    ["Term", cluster.term], ["Revision", countOf("revision")], ["Names", countOf("names")],
    ...(counted?.values ? [["Values", countOf("values")]] : []),
    ["Commit index", cluster.commit_index], ["Applied index", cluster.applied_index],
    ["Cluster", cluster.cluster_id], ["Identity", cluster.identity ?? "none yet"],
    ["Feature level", cluster.level],
  ];
  byId("facts").replaceChildren(...facts.map(([name, value]) => {
    const made = document.createElement("div");
    made.append(document.createElement("dt"), document.createElement("dd"));
    made.firstChild.textContent = name;
    made.lastChild.textContent = value;
    return made;
  }));
}

function showHealth(text, className, why) {
  const alarm = alarms ?? "";
  const isPartlyGood = className === "good" && alarms !== "";
  health = [text, className, why];
  byId("health").textContent = isPartlyGood && alarm !== "" ? "replicas ok" : text;
  byId("health").className = `badge ${isPartlyGood ? "quiet" : className}`;
  say("attention", alarm);
  byId("why").textContent = why;
  document.title = [alarm, "callsign", cluster && `replica ${cluster.id}`, text].filter(Boolean).join(" · ");
}

// The header is green only if it is known that there is no alarm, start or stop.
export function showAttention(text, isAlarm = false) {
  alarms = text;
  byId("attention").classList.toggle("mild", !isAlarm);
  showHealth(...health);
}

function showCatchups({catchups = []}) {
  const size = (bytes) => `${(bytes / 1e6).toFixed(1)} MB`;
  byId("catching-up").hidden = catchups.length === 0;
  fill("catchups", catchups.map(({id, phase, too_slow, done_bytes, total_bytes, elapsed_ms}) => [
    [id],
    too_slow ? [`${phase}, cannot catch up`, "bad"] : [phase],
    [total_bytes > 0 ? `${size(done_bytes)} of ${size(total_bytes)}` : size(done_bytes)],
    [duration(elapsed_ms), "number"]]));
}

// hasData: false if the replica has not caught up since its start, so that its counts mean nothing.
export function showCluster(answer, hasData) {
  cluster = answer;
  counted = hasData ? answer : counted;
  answered = Date.now();
  document.body.className = "";
  showHealth(cluster.health.replace("_", " "), HEALTH[cluster.health] ?? "warn", cluster.why);
  showFacts();
  showCatchups(cluster);
  showMembers();
}

// Their links depend on the address of the page.
export function showMembers() {
  fill("members", (cluster?.members ?? []).map((m) => [
    [m.id, "", consoleOf(m)], [m.role], stateOf(m), [m.http_address], [m.peer_address],
    [m.lag === null ? "–" : String(m.lag), "number"],
    [m.id === cluster.id ? "–" : duration(m.last_contact_ms), "number"]]));
}

export function showUnreachable(why) {
  showHealth("no response", "bad", answered === undefined
    ? `This replica does not answer${why}`
    : `This replica has not answered for ${duration(Date.now() - answered)}${why}. `
      + `Its last state is below${cluster.members.length > 1 ? ", with links to the other replicas" : ""}.`);
  document.body.className = "old lost";
}

// Withdraws a state that is older than this, even while its next request still waits.
export function expireCluster(age_ms) {
  if (cluster !== undefined && !isCurrent()) {
    showFacts();
    showMembers();
  }
  if (document.body.className === "" && Date.now() - answered > age_ms) {
    showHealth("out of date", "warn", "This page is waiting for the replica. Its last state is below.");
    document.body.className = "old";
  }
}

// isFinal: false if the replica may still accept the token. What it has read then stays visible.
export function showDenied(isFinal) {
  showHealth("no access", "bad", "");
  document.body.className = isFinal || cluster === undefined ? "denied" : "old lost";
}
