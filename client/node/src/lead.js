// Competes for a lock until it may work, runs the work once, and reports how that has ended.

import { Candidacy } from "./candidacy.js";
import { LeadershipLost, Refused } from "./errors.js";
import { DEFAULT_TTL_MS, inheritedLock, withIdentity } from "./lease.js";
import { encode, Requests } from "./requests.js";
import { backoff, leaseClock, pause } from "./time.js";
import { Sequence } from "./writer.js";

/** @import { Conditions, LeadOptions, Leadership, Work } from "./index.js" */
/** @import { Campaign } from "./candidacy.js" */
/** @import { Request } from "./requests.js" */
/** @typedef {{ outcome: string, reason: string, durationMs: number }} Report */

const BEGIN_CHECK_MS = 50; // while a grant waits for a proof
const REASON_BYTES_MAX = 120;
const NO_WORK = { outcome: "stopped", reason: "", durationMs: 0 };

/** @param {LeadOptions} options */
export function termsOfLeader({ ttl = DEFAULT_TTL_MS, role, address }) {
  if (role !== undefined && role !== "service" && role !== "job") {
    throw new TypeError('the role must be "service" or "job"');
  }
  /** @type {Record<string, string>} */
  const attributes = { "callsign.lead": "1" };
  const parent = inheritedLock();
  if (parent) attributes["callsign.parent"] = parent;
  if (role) attributes["callsign.role"] = role;
  return { ttl, address, attributes: withIdentity(attributes) };
}

/**
 * Its functions need no `this`, so that the work can take it apart.
 * @param {Campaign} campaign @param {Candidacy} candidacy @returns {Leadership}
 */
function createLeadership({ transport, envId, name }, candidacy) {
  const { token, signal } = candidacy;
  const guarded = new Requests(envId, `&lock=${encode(name)}&token=${token}`);
  const sequence = new Sequence();
  const notHeld = () => new LeadershipLost("lock_not_held",
    `the lock ${name} is not held`, { cause: signal.reason });

  // A rebuilt cluster may have given the same token to another holder.
  function check() {
    if (candidacy.isLeaseGone || candidacy.isReleased) throw notHeld();
  }

  /** @param {Request<bigint>} request @param {Conditions} conditions */
  async function send(request, conditions) {
    check();
    try {
      return await transport.send({ ...request, sequence, check }, conditions.signal);
    } catch (error) {
      if (!(error instanceof Refused && error.code === "lock_not_held")) throw error;
      candidacy.loseUnlessLapsed("removed");
      throw notHeld();
    }
  }

  return {
    token,
    signal,
    get cause() {
      candidacy.timeLeft();
      return candidacy.cause;
    },
    isLeading: () => candidacy.timeLeft() > 0,
    timeLeft: () => candidacy.timeLeft(),
    async setValue(key, data, conditions = {}) {
      return await send(guarded.setValue(key, data, conditions), conditions);
    },
    async removeValue(key, conditions = {}) {
      await send(guarded.removeValue(key, conditions), conditions);
    },
  };
}

/** Whether an error only says that the work has obeyed its signal. @param {unknown} error */
function isObedience(error, /** @type {AbortSignal} */ signal) {
  if (!signal.aborted) return false;
  if (error === signal.reason) return true;
  return error instanceof Error && (error.cause === signal.reason || error.name === "AbortError");
}

/** @param {Candidacy} candidacy @param {number} beganAt @returns {Report} */
function reportOf(candidacy, beganAt) {
  if (candidacy.cause === "no_proof" || candidacy.cause === "lease_ended") {
    // The process may have been suspended since the last proof.
    const durationMs = Math.max(candidacy.renewedAt - beganAt, 0);
    return { outcome: "failed", reason: "lease not renewed", durationMs };
  }
  const outcome = candidacy.cause ? "stopped" : "succeeded";
  return { outcome, reason: "", durationMs: leaseClock() - beganAt };
}

/** @param {Report} report */
function toHeaders({ outcome, reason, durationMs }) {
  return [
    "Callsign-Outcome", outcome,
    "Callsign-Reason", reason.replace(/[^ -~]/g, "?").slice(0, REASON_BYTES_MAX),
    "Callsign-Duration-Ms", String(Math.floor(durationMs)),
  ];
}

/** The message may contain secrets, so only this is reported. @param {unknown} error */
function typeOf(error) {
  return error instanceof Error ? error.constructor.name : typeof error;
}

/**
 * @template T
 * @param {Campaign} campaign @param {Candidacy} candidacy @param {Work<T>} work
 */
async function workAndRelease(campaign, candidacy, work) {
  const beganAt = leaseClock();
  let failure;
  try {
    const result = await work(createLeadership(campaign, candidacy));
    candidacy.timeLeft();
    candidacy.signal.throwIfAborted(); // the work may be incomplete
    return result;
  } catch (error) {
    candidacy.timeLeft();
    if (isObedience(error, candidacy.signal)) throw candidacy.signal.reason;
    failure = { outcome: "failed", reason: typeOf(error) };
    throw error;
  } finally {
    await candidacy.release(toHeaders({ ...reportOf(candidacy, beganAt), ...failure }));
  }
}

/**
 * @template T
 * @param {Campaign} campaign @param {Work<T>} work @param {AbortSignal} signal
 * @returns {Promise<T>}
 */
export async function lead(campaign, work, signal) {
  for (let failures = 0; ; failures++) {
    signal.throwIfAborted();
    const candidacy = new Candidacy(campaign);
    const onAbort = () => candidacy.cancel(signal.reason);
    signal.addEventListener("abort", onAbort);
    try {
      await candidacy.win();
      while (!candidacy.cause) {
        if (candidacy.begin()) return await workAndRelease(campaign, candidacy, work);
        await pause(BEGIN_CHECK_MS, candidacy.signal);
      }
    } finally {
      signal.removeEventListener("abort", onAbort);
      if (!candidacy.isReleased) await candidacy.release(toHeaders(NO_WORK));
    }
    await pause(backoff(failures), signal);
  }
}
