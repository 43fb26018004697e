import assert from "node:assert/strict";
import { test } from "node:test";

import { Closed, Refused } from "callsign";

import { eventually, startSandbox } from "./support.js";

/** @import { Watch } from "callsign" */

/** @param {Watch} watch @param {number} count */
async function take(watch, count) {
  const events = [];
  while (events.length < count) {
    const { value } = await watch[Symbol.asyncIterator]().next();
    events.push(`${value.kind} ${value.entry?.name ?? ""}`.trimEnd());
  }
  return events;
}

test("it reports each name of a dead node", async (t) => {
  const client = (await startSandbox(t)).client();
  const session = await client.session();
  const kept = await client.put("w/kept", 1, 1);
  using watch = client.watch("w/");
  assert.deepEqual(await take(watch, 2), ["put w/kept", "synced"]);
  for (const name of ["w/a", "other", "w/b"]) await session.put(name, 1);
  await session.close();
  assert.deepEqual(await take(watch, 4), ["put w/a", "put w/b", "remove w/a", "remove w/b"]);
  assert.deepEqual([...watch.entries], [["w/kept", kept]]);
});

test("a second loop continues after the break of the first", async (t) => {
  const client = (await startSandbox(t)).client();
  await client.put("first", 1, 1);
  using watch = client.watch();
  for await (const { kind } of watch) if (kind === "put") break;
  for await (const { kind } of watch) if (kind === "synced") break;
  await client.put("later", 1, 1);
  for await (const { kind } of watch) if (kind === "put") break;
  assert.deepEqual([...watch.entries.keys()], ["first", "later"]);
});

test("it warns of an outage, and reports the difference to a rebuilt cluster", async (t) => {
  const sandbox = await startSandbox(t);
  const client = sandbox.client();
  for (const name of ["same", "changed", "gone"]) await client.put(name, 1, 1);
  using watch = client.watch();
  await take(watch, 4);
  await sandbox.callsign("sandbox", "wipe", 1);
  await client.put("same", 1, 1);
  await client.put("changed", 2, 2);
  await client.put("new", 1, 1);
  assert.deepEqual(await take(watch, 4), ["remove gone", "put changed", "put new", "synced"]);

  await sandbox.callsign("sandbox", "kill", 1);
  const next = take(watch, 1);
  await eventually("it warns", () => sandbox.warnings.some((text) => /no replica/.test(text)));
  await sandbox.callsign("sandbox", "heal");
  await client.remove("new");
  assert.deepEqual(await next, ["remove new"]);
});

test("a close or an abort ends a waiting iteration", async (t) => {
  const client = (await startSandbox(t)).client();
  const controller = new AbortController();
  const watches = [client.watch(), client.watch("", { signal: controller.signal }), client.watch()];
  for (const watch of watches) await take(watch, 1);
  const rests = watches.map((watch) => Array.fromAsync(watch));
  watches[0].close();
  assert.deepEqual(await rests[0], []);
  controller.abort(new RangeError());
  await assert.rejects(rests[1], RangeError);
  await Promise.all([assert.rejects(rests[2], Closed), client.close()]);
});

test("a refusal ends it", async (t) => {
  const sandbox = await startSandbox(t, ["--replicas", "1", "--secure"]);
  await assert.rejects(take(sandbox.client({ tokenFile: "" }).watch(), 1), { status: 401 });
  await assert.rejects(take(sandbox.client().watch("x".repeat(2000)), 1), Refused);
});
