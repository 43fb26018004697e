// Signing in and out. Each change of the token loads the page again, so that nothing remains of
// what the former token has read.

import {hasToken, setToken} from "./api.js";
import {byId, say} from "./dom.js";

// A replica that is cut off cannot tell whether a token is new, or has expired.
export const isUndecided = (error) => ["not_caught_up", "clocks_differ"].includes(error.code);

function describe(error) {
  if (error.code === undefined) {
    return `A proxy has refused the request with HTTP ${error.status}. Reload the page to log in again.`;
  }
  if (!hasToken() && error.status !== 403) {
    return "This replica needs a token with the role read.";
  }
  return `${isUndecided(error) ? "Token not accepted yet" : "Token refused"}: ${error.message}.`;
}

export function askForToken(error) {
  const wasHidden = byId("token-form").hidden;
  byId("token-form").hidden = false;
  say("notice", describe(error));
  if (wasHidden) {
    byId("token").focus();
  }
}

export function stopAskingForToken() {
  if (!byId("token-form").hidden) {
    byId("token-form").hidden = true;
    say("notice", "");
  }
}

// A page from this machine is secure, too.
function maySendToken() {
  return window.isSecureContext || window.confirm(
    "This page was loaded without https. Anyone on the network can read the token. Send it?");
}

byId("token-form").addEventListener("submit", (event) => {
  const token = byId("token").value.trim().replace(/^Bearer +/i, "");
  event.preventDefault();
  if (/[^!-~]/.test(token)) {
    say("notice", "Invalid token: it must not contain spaces or special characters.");
  } else if (maySendToken()) {
    setToken(token);
    location.reload();
  }
});

byId("sign-out").hidden = !hasToken();
byId("sign-out").addEventListener("click", () => {
  setToken("");
  history.replaceState(null, "", location.pathname); // the address may have a name and an environment
  location.reload();
});

// The browser may have kept this page for its back button while the token changed.
window.addEventListener("pageshow", (event) => {
  if (event.persisted) {
    location.reload();
  }
});
