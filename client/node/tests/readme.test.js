// A new project installs the package, and runs the first program of the README.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { test } from "node:test";

import { makeFolder, run, startSandbox } from "./support.js";

const PACKAGE = dirname(import.meta.dirname);
const [, PROGRAM] = /```js\n(.*?)```/s.exec(readFileSync(join(PACKAGE, "README.md"), "utf8")) ?? [];

/** Each returns the argument for npm install. @type {Record<string, typeof fromTarball>} */
const SOURCES = { "a tarball": fromTarball, "git": fromGit };

/** @param {{ cwd: string, env: NodeJS.ProcessEnv }} options */
async function fromTarball(options) {
  const { stdout } = await run("npm", ["pack", "--silent", PACKAGE], options);
  return `./${stdout.trim()}`;
}

/** The copy has the changes that are not committed yet. @type {typeof fromTarball} */
async function fromGit({ cwd, env }) {
  const repository = join(cwd, "../repository");
  cpSync(PACKAGE, join(repository, "client/node"), { recursive: true });
  const git = (/** @type {string[]} */ ...words) => run("git", words, { cwd: repository, env });
  await git("init");
  await git("add", ".");
  await git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "copy");
  const commit = (await git("rev-parse", "HEAD")).stdout.trim();
  return `git+file://${repository}#${commit}::path:client/node`;
}

for (const [name, prepare] of Object.entries(SOURCES)) {
  test(`the program runs after an installation from ${name}`, async (t) => {
    const sandbox = await startSandbox(t);
    const cwd = join(makeFolder(t), "project");
    const options = { cwd, env: { ...sandbox.env, npm_config_update_notifier: "false" } };
    mkdirSync(cwd);
    writeFileSync(join(cwd, "package.json"), "{}");
    writeFileSync(join(cwd, "main.mjs"), PROGRAM);
    await run("npm", ["install", "--offline", "--no-audit", await prepare(options)], options);

    const child = spawn(process.execPath, ["main.mjs"],
      { ...options, stdio: ["ignore", "pipe", "inherit"] });
    const exit = once(child, "exit");
    t.after(() => child.kill("SIGKILL"));
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    const readToken = async () => Number((await lines.next()).value?.split(" ").at(-1));
    const first = await readToken();
    await sandbox.callsign("pause", "mailer");
    await sandbox.callsign("resume", "mailer");
    let token = first;
    while (token === first) token = await readToken();
    assert.ok(token > first);

    child.kill("SIGTERM");
    assert.deepEqual(await exit, [0, null]);
    const { holders } = JSON.parse(await sandbox.callsign("history", "mailer", "--json"));
    const outcomes = holders.map((/** @type {{ outcome: string }} */ one) => one.outcome);
    assert.deepEqual(outcomes, ["stopped", "stopped"]);
  });
}
