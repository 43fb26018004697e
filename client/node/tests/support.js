// Real replicas for the tests. client/node/check sets CALLSIGN_BIN.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { Client } from "callsign";

/** @import { TestContext } from "node:test" */
/** @import { ClientOptions } from "callsign" */

export const WAIT_MS = 30_000;
export const COMMAND = process.env.CALLSIGN_BIN ?? "callsign";
export const run = promisify(execFile);

// No test may reach the cluster of its user.
for (const name of Object.keys(process.env)) {
  if (name.startsWith("CALLSIGN_")) Reflect.deleteProperty(process.env, name);
}

/** @param {TestContext} t */
export function makeFolder(t) {
  const folder = mkdtempDisposableSync(join(tmpdir(), "callsign-node-"));
  t.after(() => folder.remove());
  return folder.path;
}

/** @template T @param {string} what @param {() => T | Promise<T>} find */
export async function eventually(what, find) {
  const deadline = performance.now() + WAIT_MS;
  for (;;) {
    const found = await find();
    if (found) return found;
    assert.ok(performance.now() < deadline, `timed out until ${what}`);
    await sleep(20);
  }
}

/** @param {AbortSignal} signal */
export async function aborted(signal) {
  if (!signal.aborted) await once(signal, "abort");
}

/** Everything ends with the test. @param {TestContext} t @param {string[]} options */
export async function startSandbox(t, options = ["--replicas", "1"]) {
  const stack = new AsyncDisposableStack();
  t.after(() => stack.disposeAsync());
  const folder = stack.use(mkdtempDisposableSync(join(tmpdir(), "callsign-node-"))).path;
  const home = { ...process.env, HOME: folder, XDG_CONFIG_HOME: folder, XDG_CACHE_HOME: folder };
  const child = spawn(COMMAND, ["sandbox", "start", "--json", "--until-eof", ...options],
    { env: home, stdio: ["pipe", "pipe", "inherit"] });
  const exit = once(child, "exit");
  stack.defer(async () => {
    child.stdin.end();
    await exit;
  });
  const [line] = await once(createInterface({ input: child.stdout }), "line");
  const found = JSON.parse(line);
  /** @type {string[]} */
  const endpoints = found.endpoints;
  const files = found.ca ? { ca: found.ca, tokenFile: found.token_file } : {};
  const env = {
    ...home,
    CALLSIGN_SANDBOX: found.dir,
    CALLSIGN_ENDPOINTS: endpoints.join(),
    CALLSIGN_CA: files.ca,
    CALLSIGN_TOKEN_FILE: files.tokenFile,
  };
  /** @type {string[]} */
  const warnings = [];
  return {
    endpoints,
    files,
    env,
    warnings,
    /** @param {ClientOptions} [more] */
    client(more) {
      const onWarning = (/** @type {string} */ message) => warnings.push(message);
      return stack.use(new Client({ endpoints, ...files, timeout: WAIT_MS, onWarning, ...more }));
    },
    /** Runs the command. @param {unknown[]} words */
    async callsign(...words) {
      return (await run(COMMAND, words.map(String), { env })).stdout;
    },
  };
}
