// Decides for all views whether the data is current. The page reads what its replica knows, also
// without a majority, so an empty list or a live lease proves nothing unless the data is current.

import {duration} from "./dom.js";

export const OLD_MS = 3000; // even data that is read each second gets this old
const UNKNOWN_TTL_MS = 10000;

let heard; // when the replica was last known to be up to date; -Infinity: never; undefined: not asked yet
let isAnswering = true;

// time: the `heard` of a response, or -Infinity if the replica has not caught up since its start.
export function noteHeard(time) {
  const isKept = heard > time && heard <= Date.now(); // not if the clock was set back
  heard = isKept ? heard : time;
  isAnswering = true;
}

export function noteSilence() {
  isAnswering = false;
}

export const isCurrent = () => Math.abs(Date.now() - heard) <= OLD_MS;

// Whether a lease may have expired since `time`, the `heard` of the response in which it was live.
export function mayHaveExpired(time, ttl_ms = UNKNOWN_TTL_MS) {
  return Math.abs(Date.now() - time) > Math.max(ttl_ms, OLD_MS);
}

// What to say instead of "nothing found" while the data is not current.
export const cannotTell = (what) => `This replica cannot tell ${what}.`;

// Returns "" if there is nothing to warn of.
export function describeAge() {
  if (heard === undefined || isCurrent()) {
    return "";
  }
  const reason = isAnswering ? "This replica may not be up to date." : "This replica does not answer.";
  if (heard === -Infinity) {
    return `${reason} It has not heard from a leader since it started, and cannot tell what is registered.`;
  }
  return `${reason} The data below is ${duration(Math.abs(Date.now() - heard))} old and may have changed.`;
}
