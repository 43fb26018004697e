// When a holder may begin, and when it must stop: rules 1 to 4, 6 and 37 of
// docs/internals/clients.md. These classes only compute. Times are those of leaseClock().

import { leaseClock } from "./time.js";

const STOP_SHARE = 1 / 4; // of the ttl is left when a holder is told to stop
const JUMP_MIN_MS = 1000; // of the wall clock
const JUMP_GRACE_MS = 3000;
const RESTORE_JUMP = 500_000_000n; // revisions

export class Deadline {
  ttl;
  renewedAt; // when the last successful renewal was sent
  #askedTtl;
  #stopAt = 0;
  #hasJumped = false; // since that renewal
  #wallOffset = Date.now() - leaseClock();

  /** The lease is requested after this call. @param {number} ttl */
  constructor(ttl) {
    this.ttl = ttl;
    this.#askedTtl = ttl;
    this.renewedAt = leaseClock();
    this.extend(this.renewedAt, ttl);
  }

  /** @param {number} sentAt must be after the last jump @param {number} grantedTtl */
  extend(sentAt, grantedTtl) {
    this.ttl = Math.min(this.#askedTtl, grantedTtl);
    this.renewedAt = sentAt;
    this.#stopAt = sentAt + this.ttl * (1 - STOP_SHARE);
    this.#hasJumped = false;
  }

  /** The lease clock may have stood still in a paused machine. Returns whether it seems so. */
  noticeJump() {
    const wall = Date.now();
    const now = leaseClock();
    const gain = wall - now - this.#wallOffset;
    // A smaller difference is noise, or adds up until it counts.
    if (Math.abs(gain) < JUMP_MIN_MS) return false;
    this.#wallOffset += gain;
    if (gain < 0) return false;
    this.#stopAt = Math.min(this.#stopAt, Math.max(this.#stopAt - gain, now + JUMP_GRACE_MS));
    this.#hasJumped = true;
    return true;
  }

  get needsProof() {
    return this.#hasJumped;
  }

  untilStop() {
    return this.#stopAt - leaseClock();
  }

  mayBegin() {
    return !this.#hasJumped && leaseClock() - this.renewedAt <= this.ttl / 2;
  }
}

/** Notices a restored or rebuilt cluster, which may not know a holder that is still working. */
export class RestoreGuard {
  /** The highest of the present history. @type {bigint | undefined} */
  revision;
  #noticedAt = -Infinity;

  /**
   * Returns whether the response shows a restore.
   * @param {bigint | undefined} revision of a response
   * @param {bigint | undefined} known when its request was sent
   */
  onRenewal(revision, known) {
    if (revision === undefined) return false;
    const hasFallen = known !== undefined && revision < known;
    const isRestored = hasFallen || this.#isJump(revision);
    if (isRestored) this.#noticedAt = leaseClock();
    if (hasFallen || revision > (this.revision ?? -1n)) this.revision = revision;
    return isRestored;
  }

  /** @param {bigint} token */
  onGrant(token) {
    if (!this.#isJump(token)) return;
    this.#noticedAt = leaseClock();
    this.revision = token;
  }

  /** @param {number} ttl */
  isSafe(ttl) {
    return leaseClock() >= this.#noticedAt + ttl;
  }

  /** @param {bigint} revision */
  #isJump(revision) {
    return this.revision !== undefined && revision - this.revision >= RESTORE_JUMP;
  }
}
