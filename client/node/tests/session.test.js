import assert from "node:assert/strict";
import { test } from "node:test";

import { Closed, OutcomeUnknown, Refused } from "callsign";

import { eventually, makeFolder, startSandbox } from "./support.js";

const LONG = { ttl: 600_000 };

test("closing the client removes the names of its sessions", async (t) => {
  const sandbox = await startSandbox(t);
  const [client, reader] = [sandbox.client(), sandbox.client()];
  const session = await client.session({ ...LONG, address: "here:1" });
  const entry = await session.put("a", 1);
  assert.deepEqual(await reader.list("", { address: true }), [{ ...entry, address: "here:1" }]);
  await client.close();
  assert.deepEqual(await reader.list(), []);
  await assert.rejects(session.put("a", 1), Closed);
});

test("a put takes a new lease if it notices the loss first", async (t) => {
  const sandbox = await startSandbox(t);
  const session = await sandbox.client().session(LONG);
  await sandbox.callsign("node", "down", "--force", session.nodeId);
  await Promise.all([session.put("a", 1), session.put("b", 1)]);
  assert.equal((await sandbox.client().list()).length, 2);
});

test("a name that a restore has dropped is registered again", async (t) => {
  const sandbox = await startSandbox(t);
  const client = sandbox.client();
  const backup = `${makeFolder(t)}/backup`;
  const session = await client.session({ onLost: (name) => assert.fail(`${name} is lost`) });
  await session.put("before", 1);
  await sandbox.callsign("snapshot", "save", backup);
  for (const name of ["before", "after"]) await session.put(name, 2);
  await sandbox.callsign("snapshot", "restore", "--replace", backup);
  await eventually("both names are back", async () =>
    (await client.list()).filter((entry) => entry.processId === 2n).length === 2);
});

test("the changes of one name keep their order", async (t) => {
  const client = (await startSandbox(t)).client();
  const session = await client.session(LONG);
  await Promise.all([session.put("a", 1), session.remove("a"), session.put("b", 1),
    session.remove("b"), session.put("b", 2)]);
  assert.deepEqual((await client.list()).map((one) => [one.name, one.processId]), [["b", 2n]]);
});

test("a put with an unknown outcome can be repeated or removed", async (t) => {
  const sandbox = await startSandbox(t);
  const client = sandbox.client();
  const session = await client.session(LONG);
  await sandbox.callsign("sandbox", "pause", 1);
  await Promise.all(["repeated", "removed"].map((name) => assert.rejects(
    session.put(name, 1, { ifAbsent: true, signal: AbortSignal.timeout(1000) }), OutcomeUnknown)));
  await sandbox.callsign("sandbox", "heal");
  for (const name of ["repeated", "removed"]) await client.put(name, session.nodeId, 1);
  const entry = await session.put("repeated", 1, { ifAbsent: true });
  await session.remove("removed");
  assert.deepEqual(await client.list(), [entry]);
});

test("it finds the lost one among many long names, and restores the others", async (t) => {
  const sandbox = await startSandbox(t);
  const client = sandbox.client();
  /** @type {string[]} */
  const lost = [];
  const session = await client.session({ ttl: 5000, onLost: (name) => lost.push(name) });
  const names = Array.from({ length: 300 }, (_, n) => `${n}`.padEnd(n < 100 ? 1024 : 4, "\u0001"));
  await Promise.all(names.map((name) => session.put(name, 1)));
  await sandbox.client().remove(names[299]);
  await eventually("it is reported", () => lost.length > 0);
  await sandbox.callsign("node", "down", "--force", session.nodeId);
  await eventually("the others return", async () => (await client.list()).length === 299);
  assert.deepEqual(lost, [names[299]]);
});

test("the host yields to the attributes of the program", async (t) => {
  const client = (await startSandbox(t)).client();
  const attributes = Object.fromEntries(Array.from({ length: 16 }, (_, n) => [`key${n}`, "x"]));
  await client.session({ attributes });
  await assert.rejects(client.session({ attributes: { ...attributes, more: "x" } }), Refused);
});
