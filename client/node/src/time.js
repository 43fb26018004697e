// Clocks and pauses. All times are in milliseconds.

import { uptime } from "node:os";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

// Linux gives the uptime in hundredths of a second, and other systems in seconds.
const UPTIME_ERROR_MS = process.platform === "linux" ? 50 : 1500;
const FIRST_BACKOFF_MS = 50;

const uptimeAtOrigin = -performance.now() + uptime() * 1000;
let suspendedMs = 0;

/** Returns performance.now(), plus the time for which the machine was suspended. */
export function leaseClock() {
  const sinceOrigin = uptime() * 1000 - uptimeAtOrigin;
  const awake = performance.now();
  if (sinceOrigin - awake > suspendedMs + UPTIME_ERROR_MS) suspendedMs = sinceOrigin - awake;
  return awake + suspendedMs;
}

/** Returns a random pause that grows with the failures. @param {number} failures */
export function backoff(failures, maxMs = 1000) {
  return Math.min(FIRST_BACKOFF_MS * 2 ** failures, maxMs) * (1 - Math.random() / 2);
}

/** Ends early, and without an error, on an abort. @param {number} ms @param {AbortSignal} signal */
export async function pause(ms, signal) {
  try {
    await sleep(Math.max(ms, 0), undefined, { signal });
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
