// Which view the address of the page selects. Hidden views are kept up to date too, so that each
// has its last state during an outage.

const VIEWS = ["singletons", "names", "replicas", "usage"];

let startsWithNames; // undefined: not known yet

export let defaultEnv = "1"; // for addresses without an environment

export function setDefaultEnv(env) {
  defaultEnv = env;
}

export const address = () => new URLSearchParams(location.hash.slice(1));

// The addresses of names need no `view`.
export function currentView() {
  const query = address();
  if (VIEWS.includes(query.get("view"))) {
    return query.get("view");
  }
  return ["env", "prefix", "name", "key"].some((key) => query.has(key)) ? "names" : "singletons";
}

export function showView() {
  const view = currentView();
  const shown = [view];
  if (startsWithNames && location.hash === "") {
    shown.push("names");
  }
  for (const section of document.querySelectorAll("section")) {
    section.classList.toggle("shown", shown.includes(section.dataset.view));
  }
  for (const link of document.querySelectorAll("nav a")) {
    link.setAttribute("aria-current", link.id === `to-${view}` ? "page" : "false");
  }
}

// Without singletons, the start page also has the names. Only the first call counts, so that they
// do not vanish while they are read.
export function chooseStartPage(hasSingletons) {
  startsWithNames ??= !hasSingletons;
  showView();
}
