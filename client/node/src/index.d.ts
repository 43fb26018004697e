// The interface of the package. All times are in milliseconds.
// tests/declarations.js compares this file with the source.

/// <reference types="node" />
/// <reference lib="esnext.disposable" />

/** An unsigned 64-bit integer. A number must be a safe integer. */
export type Id = bigint | number;

export interface Entry {
  name: string;
  nodeId: bigint;
  processId: bigint;
  revision: bigint;
  /** That of the node, if it was asked for and the node has one. */
  address?: string;
}

export interface Value {
  key: string;
  data: Buffer;
  revision: bigint;
}

export interface Options {
  /** Ends the call with its reason, or with `OutcomeUnknown` if a write may take effect. */
  signal?: AbortSignal;
}

export interface ReadOptions extends Options {
  /** Adds the addresses of the nodes. */
  address?: boolean;
}

/** If a condition is not met, the write throws `Conflict`. */
export interface Conditions extends Options {
  ifAbsent?: boolean;
  ifRevision?: Id;
}

/** The first six have the defaults of their `CALLSIGN_…` variables. */
export interface ClientOptions {
  /** All replicas, as `[SCHEME://]HOST:PORT`. A string separates them with commas. */
  endpoints?: string | readonly string[];
  tokenFile?: string;
  /** The path of a PEM file, as are `cert` and `key`. */
  ca?: string;
  cert?: string;
  key?: string;
  /** Allows a token over plain HTTP to other hosts than loopback. */
  insecureToken?: boolean;
  /** By default 1. */
  envId?: Id;
  /** Of each call or page, with all its retries. By default 5000, and at most 300,000. */
  timeout?: number;
  /** Gets failures in the background. By default they go to the console. */
  onWarning?: (message: string) => void;
}

export class Client implements AsyncDisposable {
  /** Does not connect. Throws `ConfigError`. */
  constructor(options?: ClientOptions);

  /** Throws `NotFound` if the name is not registered. */
  get(name: string, options?: ReadOptions): Promise<Entry>;
  /** Without a condition, it replaces any holder. */
  put(name: string, nodeId: Id, processId: Id, conditions?: Conditions): Promise<Entry>;
  /** Returns the removed entry, or throws `NotFound`. */
  remove(name: string, conditions?: Conditions): Promise<Entry>;
  /** In byte order. Each page of 1000 names is read at its own revision. */
  list(prefix?: string, options?: ReadOptions): Promise<Entry[]>;

  /** Throws `NotFound` if the key has no value. */
  getValue(key: string, options?: Options): Promise<Value>;
  /** Stores up to 32 KiB, and a string as UTF-8. Returns the new revision. */
  setValue(key: string, data: Uint8Array | string, conditions?: Conditions): Promise<bigint>;
  /** Throws `NotFound` if the key has no value. */
  removeValue(key: string, conditions?: Conditions): Promise<void>;

  /** Takes a lease, and renews it until the session is closed. */
  session(options?: SessionOptions): Promise<Session>;

  /** Connects when the iteration begins. */
  watch(prefix?: string, options?: Options): Watch;

  /**
   * Waits until this process is elected, runs the work once, and releases the lock after the work
   * has returned. The waiting outlasts outages, lost leases and refused tokens.
   *
   * Returns the result of the work, or throws its exception. If the work was told to stop, it
   * throws the reason instead: `LeadershipLost`, `Closed`, or that of `options.signal`.
   */
  lead<T>(name: string, work: Work<T>, options?: LeadOptions): Promise<T>;

  /**
   * Tells all work to stop and waits for it, so the work itself must not await this call. Then it
   * closes the sessions and the connections.
   */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface SessionOptions extends Options {
  /** For how long the names outlast a crash: 1000 to 600,000, by default 10,000. */
  ttl?: number;
  address?: string;
  attributes?: Readonly<Record<string, string>>;
  /** Another program has taken or removed the name. The session does not register it again. */
  onLost?: (name: string) => void;
}

/** After a lost lease, it takes a new one and registers the names that are still free. */
export interface Session extends AsyncDisposable {
  readonly nodeId: bigint;
  /** After `OutcomeUnknown`, repeat the call or remove the name. */
  put(name: string, processId: Id, conditions?: Conditions): Promise<Entry>;
  /** Does nothing if the session does not hold the name. After a failure, repeat the call. */
  remove(name: string, options?: Options): Promise<void>;
  /** Removes all its names. If that fails, it warns, and they expire. */
  close(): Promise<void>;
}

/**
 * `synced` follows the first entries, and comes again if the watch had to list them again.
 * The `entry` of a removal is the former one.
 */
export type WatchEvent =
  | { kind: "put" | "remove"; entry: Entry; revision: bigint }
  | { kind: "synced"; entry?: undefined; revision: bigint };

/**
 * It resumes after outages, and reports each name of a dead node as removed. The iteration ends
 * after `close`, and a later loop continues after a `break`.
 * It throws `Refused`, `Closed` when the client is closed, or the signal's reason.
 */
export interface Watch extends AsyncIterable<WatchEvent>, Disposable {
  /** As of the end of the last event's revision or listing. It advances only with the iteration. */
  readonly entries: ReadonlyMap<string, Entry>;
  close(): void;
}

export interface LeadOptions {
  /** For how long the lock outlasts a crash: 1000 to 600,000, by default 10,000. */
  ttl?: number;
  /** A service should always have a holder. A job is free between its runs. */
  role?: "service" | "job";
  address?: string;
  /** Ends the waiting, or tells the work to stop. */
  signal?: AbortSignal;
}

/**
 * `removed`: the name was moved, paused, removed or replaced. `no_proof`: the lease was not renewed
 * in time. `closed`: the client was closed, or the signal of `lead` was aborted.
 */
export type Cause = "removed" | "lease_ended" | "no_proof" | "closed" | "released";

export type Work<T> = (leadership: Leadership) => T | Promise<T>;

export interface Leadership {
  /** The fencing token. Send it with each change to a database, which must refuse lower ones. */
  readonly token: bigint;
  /** Is aborted when the work must stop. Without a proof, a quarter of the ttl is left then. */
  readonly signal: AbortSignal;
  /** Why the work must stop. */
  readonly cause: Cause | undefined;
  /** Reads the clock, so it is also right while the event loop is blocked. Once false, it stays. */
  readonly isLeading: () => boolean;
  /** Until the work must stop, unless a heartbeat succeeds; then 0. */
  readonly timeLeft: () => number;
  /** Takes effect only while the cluster has this holder. Otherwise it throws `LeadershipLost`. */
  readonly setValue: Client["setValue"];
  readonly removeValue: Client["removeValue"];
}

export class CallsignError extends Error {
  constructor(code: string, message: string, options?: ErrorOptions);
  /** Is stable, such as "name_taken". */
  readonly code: string;
}

/** A replica has confirmed that there is no such name or value. An outage never throws this. */
export class NotFound extends CallsignError {}

/** No replica has served the request in time. Nothing was changed, so a retry is safe. */
export class Unavailable extends CallsignError {}

/** The write may have taken effect, or may still do so until the client's next write. */
export class OutcomeUnknown extends CallsignError {}

/** The request is invalid or not allowed, or exceeds a limit. Nothing was changed. */
export class Refused extends CallsignError {
  /** That of HTTP. */
  readonly status: number;
}

/** A condition was not met, or the state of the node does not permit the request. */
export class Conflict extends Refused {
  /** The conflicting entry, if there is one. */
  readonly current: Entry | undefined;
}

/** The `code` is a `Cause`, or "lock_not_held" if a guarded write was refused. */
export class LeadershipLost extends CallsignError {}

/** The client or the session is closed. Nothing was changed. */
export class Closed extends CallsignError {}

/** A setting is invalid, or a file that it names cannot be used. */
export class ConfigError extends CallsignError {}
