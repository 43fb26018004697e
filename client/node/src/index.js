export { Client } from "./client.js";
export {
  CallsignError, Closed, ConfigError, Conflict, LeadershipLost, NotFound, OutcomeUnknown, Refused,
  Unavailable,
} from "./errors.js";
