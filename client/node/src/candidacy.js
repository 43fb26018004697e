// One attempt to win and hold a lock, with a lease of its own.
//
//   win(): takes the lease, and acquires the lock
//   begin(): says whether the work may begin
//   in the background: heartbeats, a poll of the ticket, and a check of the clocks
//   a loss, or cancel(): aborts `signal`
//   release(): stops the heartbeats, and revokes the lease
//
// The heartbeats outlast `signal`, so that no successor begins while the work is stopping.

import { Deadline } from "./deadline.js";
import { isLeaseGone, isTransient, LeadershipLost, meansLeaseGone, messageOf } from "./errors.js";
import * as lease from "./lease.js";
import { backoff, leaseClock, pause } from "./time.js";

/** @import { Cause } from "./index.js" */
/** @import { Warn } from "./credentials.js" */
/** @import { RestoreGuard } from "./deadline.js" */
/** @import { Request } from "./requests.js" */
/** @import { Transport } from "./transport.js" */
/**
 * @typedef {object} Campaign what all attempts of one call of lead share
 * @property {Transport} transport
 * @property {RestoreGuard} restoreGuard
 * @property {bigint} envId
 * @property {string} name
 * @property {lease.Terms} terms
 * @property {Warn} warn
 */

const ACQUIRE_WAIT_S = 2; // only an overdue response reveals a frozen replica
const POLL_WAIT_MAX_S = 10;
const CLOCK_CHECK_MS = 500; // timers stand still while the machine is suspended
const RETRY_MAX_MS = 500;
const LOSSES = {
  removed: "the name was moved, paused, removed or replaced",
  lease_ended: "the lease has ended",
  no_proof: "the lease was not renewed in time",
};

export class Candidacy {
  token = 0n;
  /** @type {Cause | undefined} */
  cause;
  isReleased = false;
  isLeaseGone = false;
  #campaign;
  #nodeId = lease.randomId();
  #deadline;
  #isLeased = false;
  #isWorking = false;
  #ended = new AbortController();
  #renewal = new AbortController(); // ends the present heartbeat, or the pause before it
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /** @param {Campaign} campaign */
  constructor(campaign) {
    this.#campaign = campaign;
    this.#deadline = new Deadline(campaign.terms.ttl);
  }

  get signal() {
    return this.#ended.signal;
  }

  get renewedAt() {
    return this.#deadline.renewedAt;
  }

  /** Returns whether the work must begin now, before anything else is awaited. */
  begin() {
    this.timeLeft();
    const { restoreGuard, terms } = this.#campaign;
    this.#isWorking = !this.cause && this.#deadline.mayBegin() && restoreGuard.isSafe(terms.ttl);
    if (this.#isWorking) this.#checkClocks();
    return this.#isWorking;
  }

  /** Returns when the lock is held, or the attempt has ended. Throws a permanent refusal. */
  async win() {
    await this.#takeLease();
    if (!this.#isLeased) return;
    void this.#keepLease();
    this.#checkClocks();
    await this.#acquire();
    if (!this.cause) void this.#pollTicket();
  }

  /** Reads the clocks, and ends the attempt if the work must stop. */
  timeLeft() {
    if (this.#deadline.noticeJump()) this.#renewal.abort();
    const left = this.#deadline.untilStop();
    // A waiter keeps its place during an outage. It needs a new proof before it begins.
    if (left <= 0 && this.#isWorking) this.#lose("no_proof");
    return this.cause ? 0 : left;
  }

  /** A lapse that was not noticed yet is the earlier cause. @param {keyof LOSSES} cause */
  loseUnlessLapsed(cause) {
    this.isLeaseGone ||= cause === "lease_ended";
    this.timeLeft();
    this.#lose(cause);
  }

  /** @param {unknown} reason */
  cancel(reason) {
    this.timeLeft();
    this.#end("closed", reason);
  }

  /** The work must have stopped. @param {string[]} report headers that say how it has ended */
  async release(report) {
    this.isReleased = true;
    this.#end("released", new LeadershipLost("released", "the work has returned"));
    this.#renewal.abort();
    clearTimeout(this.#timer);
    if (!this.#isLeased) return;
    try {
      await this.#campaign.transport.send(lease.revokeLease(this.#nodeId, report));
    } catch (error) {
      if (isLeaseGone(error)) return;
      this.#campaign.warn(`the lease is left to expire: ${messageOf(error)}`);
    }
  }

  /** Only the first cause counts. @param {Cause} cause @param {unknown} reason */
  #end(cause, reason) {
    this.cause ??= cause;
    this.#ended.abort(reason);
  }

  /** @param {keyof LOSSES} cause */
  #lose(cause) {
    if (this.cause) return;
    const message = `the lock ${this.#campaign.name} is lost: ${LOSSES[cause]}`;
    this.#end(cause, new LeadershipLost(cause, message));
  }

  #checkClocks() {
    clearTimeout(this.#timer);
    const left = this.timeLeft();
    const delay = left > 0 ? Math.min(left, CLOCK_CHECK_MS) : CLOCK_CHECK_MS;
    this.#timer = setTimeout(() => this.#checkClocks(), Math.ceil(delay));
  }

  /**
   * Returns nothing if the attempt has ended, or after a failure that a retry may overcome.
   * @template T @param {Request<T>} request
   */
  async #send(request) {
    const { transport, warn } = this.#campaign;
    // A held request needs time for its wait, and for a second attempt.
    const timeout = transport.timeout + 2 * 1000 * (request.waitS ?? 0);
    try {
      return await transport.send(request, this.signal, timeout);
    } catch (error) {
      if (isLeaseGone(error)) this.loseUnlessLapsed("lease_ended");
      if (this.cause) return undefined;
      if (!isTransient(error) && !this.token) throw error;
      warn(messageOf(error));
      await this.#pauseAfterFailure();
      return undefined;
    }
  }

  #pauseAfterFailure() {
    return pause(RETRY_MAX_MS * (1 + Math.random()), this.signal);
  }

  // After a failure, the next attempt has another node. This one has no ticket, and expires.
  async #takeLease() {
    const { restoreGuard, terms } = this.#campaign;
    const known = restoreGuard.revision;
    const renewal = await this.#send(lease.takeLease(this.#nodeId, terms));
    if (!renewal) {
      this.#lose("lease_ended");
      return;
    }
    this.#isLeased = true;
    restoreGuard.onRenewal(renewal.revision, known);
  }

  async #acquire() {
    const { envId, name, restoreGuard, warn } = this.#campaign;
    const asked = { envId, name, nodeId: this.#nodeId, processId: lease.randomId() };
    while (!this.cause) {
      const ticket = await this.#send(lease.acquire(asked, ACQUIRE_WAIT_S));
      if (!ticket || ticket.state === "waiting") continue;
      if (ticket.state === "held") {
        this.token = ticket.token;
        restoreGuard.onGrant(ticket.token);
        return;
      }
      if (ticket.state !== "refused") {
        this.#lose("removed");
      } else if (meansLeaseGone(ticket.code)) {
        this.#lose("lease_ended");
      } else {
        warn(`the lock is refused: ${ticket.code}`);
        await this.#pauseAfterFailure();
      }
    }
  }

  // Reports a loss immediately, but proves nothing.
  async #pollTicket() {
    let after = 0n;
    while (!this.cause) {
      const intervalS = Math.floor(this.#deadline.ttl / lease.HEARTBEATS_PER_TTL / 1000);
      const waitS = Math.min(Math.max(intervalS, 1), POLL_WAIT_MAX_S);
      const page = await this.#send(lease.pollTickets(this.#nodeId, after, waitS));
      if (page?.summary && !this.#isProof(page.summary)) this.loseUnlessLapsed("removed");
      after = page?.after ?? after;
    }
  }

  /** @param {lease.Summary} summary */
  #isProof(summary) {
    return summary.tokens === BigInt.asUintN(53, this.token);
  }

  async #keepLease() {
    let sentAt = this.#deadline.renewedAt;
    let failures = 0;
    while (!this.isReleased) {
      this.#renewal = new AbortController();
      const { signal } = this.#renewal;
      const dueAt = sentAt + this.#deadline.ttl / lease.HEARTBEATS_PER_TTL;
      const isUrgent = this.#deadline.needsProof && !this.cause;
      try {
        if (failures > 0) await pause(backoff(failures, RETRY_MAX_MS), signal);
        else if (!isUrgent) await pause(dueAt - leaseClock(), signal);
        sentAt = await this.#renew(signal);
        failures = 0;
      } catch (error) {
        if (isLeaseGone(error)) break;
        if (signal.aborted) continue;
        failures++;
        this.#campaign.warn(messageOf(error));
      }
    }
    this.loseUnlessLapsed("lease_ended");
  }

  /** Returns when the successful attempt was sent. @param {AbortSignal} signal */
  async #renew(signal) {
    const { transport, restoreGuard, warn } = this.#campaign;
    const left = this.timeLeft();
    const timeout = left > 0 ? left : this.#deadline.ttl / 2;
    const hadWon = this.token !== 0n;
    const known = restoreGuard.revision;
    const suspendedMs = leaseClock() - performance.now();
    const renewal = await transport.send(lease.heartbeat(this.#nodeId), signal, timeout);
    const sentAt = renewal.sentAt + suspendedMs;

    // A response extends nothing after the time to stop, or after a jump of the clock.
    this.timeLeft();
    signal.throwIfAborted();
    warn("");
    restoreGuard.onRenewal(renewal.revision, known);
    if (this.cause) return sentAt;
    if (renewal.summary.lost > 0 || (hadWon && !this.#isProof(renewal.summary))) {
      this.#lose("removed");
    } else if (this.token === 0n || this.#isProof(renewal.summary)) {
      this.#deadline.extend(sentAt, renewal.ttl);
      this.#checkClocks(); // the ttl may have become shorter
    }
    return sentAt;
  }
}
