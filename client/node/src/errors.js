// The errors. Each says what a caller may conclude about the registry; see index.d.ts.

/** @import { Entry } from "./index.js" */

export class CallsignError extends Error {
  /** @param {string} code @param {string} message @param {ErrorOptions} [options] */
  constructor(code, message, options) {
    super(message, options);
    this.name = new.target.name;
    this.code = code;
  }
}

export class NotFound extends CallsignError {}

export class Unavailable extends CallsignError {}

export class OutcomeUnknown extends CallsignError {}

export class Refused extends CallsignError {
  status = 0;
}

export class Conflict extends Refused {
  /** @type {Entry | undefined} */
  current;
}

export class LeadershipLost extends CallsignError {}

export class Closed extends CallsignError {}

export class ConfigError extends CallsignError {}

/** Whether the cluster has said that the lease of a request has ended. @param {unknown} error */
export function isLeaseGone(error) {
  return error instanceof Refused && meansLeaseGone(error.code);
}

/** @param {string} code */
export function meansLeaseGone(code) {
  return code === "node_not_found" || code === "node_down" || code === "incarnation_ended";
}

/** Whether a retry may succeed, after an outage or with another token. @param {unknown} error */
export function isTransient(error) {
  if (error instanceof Refused) return [401, 403, 507].includes(error.status);
  return error instanceof Unavailable || error instanceof OutcomeUnknown;
}

/** @param {unknown} error */
export function messageOf(error) {
  // A connection to a name with several addresses fails with one error for each.
  if (error instanceof AggregateError) return messageOf(error.errors[0]);
  return error instanceof Error ? error.message : String(error);
}
