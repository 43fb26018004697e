// The page of one replica: the singletons, what it sees of the cluster, and the live registry.

import {getCluster, getStale, getText, getUsage} from "./api.js";
import {showMetrics} from "./charts.js";
import {cluster, expireCluster, showCluster, showDenied, showMembers, showUnreachable} from "./cluster.js";
import {byId, say} from "./dom.js";
import {noteNavigation} from "./focus.js";
import {OLD_MS, describeAge, isCurrent, noteHeard, noteSilence} from "./freshness.js";
import {getLock, showLock} from "./lock.js";
import {showLog} from "./log.js";
import {getNodes, showNodes} from "./nodes.js";
import {namesAreOld, redraw, search, show, showDefault, showIfChanged, showMore} from "./registry.js";
import {drawServices, expireServices} from "./services.js";
import {askForToken, isUndecided, stopAskingForToken} from "./signin.js";
import {
  expireSingletons, filterSingletons, getSingletons, showSingletons, startSingletons, surveySingletons,
  wantMoreSingletons,
} from "./singletons.js";
import {showUsage} from "./usage.js";
import {getValue, showValue, startValue} from "./value.js";
import {getValues, showValues, wantMoreValues} from "./values.js";
import {defaultEnv, setDefaultEnv, showView} from "./views.js";

const PERIOD_MS = 1000;
const HIDDEN_PERIOD_MS = 10000;
const TIMEOUT_MS = 5000;

let wake = () => {}; // ends the pause before the next turn

// The parts of the page besides the cluster and the names. `show` returns what to say about the
// part; `every`: asked for in each such turn; `ages`: its last `answer` is shown again while it gets old;
// `counts`: a replica without data would respond with zeros, so it is not asked.
const singletons = {id: "singletons", every: 1, ages: true, ask: getSingletons, show: showSingletons};
const values = {id: "values", every: 1, ages: true, ask: getValues, show: showValues};
const value = {id: "value", every: 1, ages: true, ask: getValue, show: showValue};
const parts = [
  singletons,
  {id: "nodes", every: 1, ages: true, ask: getNodes, show: showNodes},
  {id: "lock", every: 1, ages: true, ask: getLock, show: showLock},
  values,
  value,
  {id: "log", every: 2, ask: (signal) => getText("/log", signal), show: showLog},
  {id: "charts", every: 2, ask: (signal) => getText("/metrics", signal), show: showMetrics},
  {id: "usage", every: 2, counts: true, ask: getUsage, show: showUsage},
];

const isDenied = (error) => error.status === 401 || error.status === 403;

function draw(part) {
  const hasData = part.answer !== undefined && (part.ages || part.failure === undefined);
  const note = hasData ? part.show(part.answer) : "";
  say(`${part.id}-note`, part.failure ?? note);
}

async function refresh(part) {
  try {
    part.answer = await part.ask(AbortSignal.timeout(TIMEOUT_MS));
    part.failure = undefined;
  } catch (error) {
    part.denied = isDenied(error);
    part.failure = `Unavailable: ${error.message}`;
  }
  draw(part);
}

// envs: those to which the token is bound.
function openOnlyEnv(envs = []) {
  if (envs.length === 1 && envs[0].env_id !== defaultEnv) {
    setDefaultEnv(envs[0].env_id);
    showDefault();
    startSingletons();
    startValue();
  }
}

// Asks how old the replica's data is, with a request that every token for reading may send. Returns
// whether the replica has data.
async function probe() {
  try {
    const answer = await getStale("/api/singletons", {all_envs: true, limit: 1}, AbortSignal.timeout(TIMEOUT_MS));
    noteHeard(answer.heard);
    openOnlyEnv(answer.only_envs);
    return true;
  } catch (error) {
    if (error.code === undefined || isDenied(error)) {
      throw error;
    }
    if (error.code === "not_caught_up") {
      noteHeard(-Infinity);
    }
    return false;
  }
}

// It also runs on a timer, so that it depends on no request.
function showAge() {
  expireCluster(TIMEOUT_MS + (document.hidden ? HIDDEN_PERIOD_MS : OLD_MS));
  for (const id of ["singletons-age", "names-age", "services-age", "values-age", "nodes-age", "usage-age"]) {
    say(id, describeAge());
  }
  if (!isCurrent()) {
    parts.filter((part) => part.ages).forEach(draw);
    redraw();
  }
  expireSingletons();
  expireServices();
  if (namesAreOld() && byId("names-age").hidden) {
    say("names-age", "The names below may have changed.");
  }
}

function showFailure(error) {
  if (isDenied(error) || isUndecided(error)) {
    showDenied(isDenied(error));
    askForToken(error);
  } else {
    showUnreachable(error.status === undefined ? "" : `: ${error.message}`);
    noteSilence();
  }
}

async function poll(turn) {
  try {
    const hasData = await probe();
    showCluster(await getCluster(AbortSignal.timeout(TIMEOUT_MS)), hasData);
    stopAskingForToken();
    surveySingletons();
    const isDue = (part) => turn % part.every === 0 && !part.denied && (hasData || !part.counts);
    for (const part of parts.filter(isDue)) {
      await refresh(part);
    }
  } catch (error) {
    showFailure(error);
    if (isDenied(error)) {
      return; // a new token loads the page again
    }
  }
  showAge();
  redraw();
  await new Promise((resolve) => {
    wake = resolve;
    setTimeout(resolve, document.hidden ? HIDDEN_PERIOD_MS : PERIOD_MS);
  });
  poll(turn + 1);
}

function onNavigation() {
  noteNavigation();
  showView();
  showMembers();
  showIfChanged();
  startSingletons();
  startValue();
  if (cluster !== undefined) {
    [singletons, values, value].forEach(refresh);
  }
}

byId("search").addEventListener("submit", (event) => {
  event.preventDefault();
  search();
  onNavigation();
});
byId("filter").addEventListener("submit", (event) => {
  event.preventDefault();
  filterSingletons();
});
byId("singletons-more").addEventListener("click", () => {
  wantMoreSingletons();
  refresh(singletons);
});
byId("values-more").addEventListener("click", () => {
  wantMoreValues();
  refresh(values);
});
byId("services-filter").addEventListener("input", drawServices);
byId("more").addEventListener("click", showMore);
window.addEventListener("hashchange", onNavigation);
document.addEventListener("visibilitychange", () => {
  showAge();
  wake();
});
setInterval(showAge, PERIOD_MS);

showView();
startSingletons();
show();
startValue();
poll(0);
