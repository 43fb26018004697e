// Numbers the writes of a client, so that a late copy of one cannot replace a later change.
// These are rules 24 and 45 of docs/internals/clients.md.

import { randomBytes } from "node:crypto";

// Each refusal puts the new numbers of a write this much further ahead, so that a series of
// abandoned calls cannot starve it.
const LEAD = 2 ** 20;

/** @typedef {{ key: string, number: number, refusals: number }} Write */

export class Writer {
  #id = randomBytes(8).toString("hex");
  #floor = 0; // the replicas refuse lower numbers
  #wanted = 0; // the floor rises to this when that passes no running write
  #last = 0;
  /** In the order of their numbers without the lead. @type {Map<Write, number>} */
  #running = new Map();

  /** @returns {Write} */
  begin() {
    const number = this.#takeNumber();
    const write = { key: `${this.#id}-${number}`, number, refusals: 0 };
    this.#running.set(write, number);
    return write;
  }

  /** Returns Callsign-Writer for an attempt that begins now. @param {Write} write */
  header(write) {
    if (this.#wanted > this.#floor) {
      const [oldest] = this.#running.values();
      this.#floor = Math.max(this.#floor, Math.min(this.#wanted, oldest));
    }
    if (write.number < this.#floor) {
      const number = this.#takeNumber();
      write.number = number + write.refusals * LEAD;
      this.#running.delete(write);
      this.#running.set(write, number);
    }
    return `${this.#id} ${write.number} ${this.#floor}`;
  }

  /** @param {Write} write @param {{ mayArrive: boolean, isDecided: boolean }} outcome */
  end(write, { mayArrive, isDecided }) {
    this.#running.delete(write);
    if (!mayArrive) return;
    this.#wanted = Math.max(this.#wanted, write.number + 1);
    // The key stops the copies of a decided write for a while, so its floor can wait.
    if (!isDecided) this.#floor = Math.max(this.#floor, write.number + 1);
  }

  #takeNumber() {
    this.#last = Math.max(this.#last + 1, this.#wanted);
    return this.#last;
  }
}

/** The Callsign-Sequence of the changes under one lock. Concurrent changes share a number. */
export class Sequence {
  number = 1;

  /** Returns the number, which is then at least this one. @param {number} least */
  raise(least) {
    this.number = Math.max(this.number, least);
    return this.number;
  }
}
