import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import process from "node:process";
import { test } from "node:test";

import * as callsign from "callsign";
import { Closed, Conflict, NotFound, OutcomeUnknown, Refused, Unavailable } from "callsign";

import { eventually, run, startSandbox, WAIT_MS } from "./support.js";

const LARGEST = 2n ** 64n - 1n;

test("the package exports what it declares", () => {
  /** @type {Record<keyof typeof callsign, 1>} */
  const declared = {
    CallsignError: 1, Client: 1, Closed: 1, ConfigError: 1, Conflict: 1, LeadershipLost: 1,
    NotFound: 1, OutcomeUnknown: 1, Refused: 1, Unavailable: 1,
  };
  assert.deepEqual(Object.keys(callsign), Object.keys(declared));
});

test("conditions protect a name", async (t) => {
  const client = (await startSandbox(t)).client();
  const first = await client.put("a", LARGEST, 1, { ifAbsent: true });
  assert.deepEqual(first, { name: "a", nodeId: LARGEST, processId: 1n, revision: 1n });
  await assert.rejects(client.put("a", 2, 2, { ifAbsent: true }),
    { name: "Conflict", code: "name_taken", current: first });
  const second = await client.put("a", 2, 2, { ifRevision: first.revision });
  await assert.rejects(client.remove("a", { ifRevision: first.revision }), Conflict);
  assert.deepEqual(await client.remove("a", { ifRevision: second.revision }), second);
  await assert.rejects(client.get("a"), NotFound);
  await assert.rejects(client.remove("a"), NotFound);
});

test("an invalid argument changes nothing", async (t) => {
  const client = (await startSandbox(t)).client();
  await assert.rejects(client.put("a", 2 ** 53, 1), TypeError);
  // @ts-expect-error the condition is misspelt
  await assert.rejects(client.put("a", 1, 1, { ifabsent: true }), TypeError);
  // @ts-expect-error the name is missing
  await assert.rejects(client.get(undefined), TypeError);
  await assert.rejects(client.put("a", 1, 1, { ifRevision: 0 }), Refused);
  await assert.rejects(client.put("a", -1, 1), Refused);
  await assert.rejects(client.get(""), Refused);
  await assert.rejects(client.getValue(""), Refused);
  await assert.rejects(client.setValue("a", Buffer.alloc(33 << 10)), Refused);
  assert.deepEqual(await client.list(), []);
});

test("a burst of writes is listed across pages, in its environment", async (t) => {
  const sandbox = await startSandbox(t);
  const client = sandbox.client({ envId: 7 });
  const names = Array.from({ length: 2500 }, (_, number) => `w/ä ${number}`).sort();
  await Promise.all([...names, "x"].map((name) => client.put(name, 1, 1)));
  assert.deepEqual((await client.list("w/")).map((entry) => entry.name), names);
  assert.deepEqual(await sandbox.client().list(), []);
});

test("values keep their bytes, and have conditions", async (t) => {
  const client = (await startSandbox(t)).client();
  const data = Buffer.from([0, 255, 10]);
  const revision = await client.setValue("a//b", data, { ifAbsent: true });
  assert.deepEqual(await client.getValue("a//b"), { key: "a//b", data, revision });
  await assert.rejects(client.setValue("a//b", "", { ifAbsent: true }), { code: "value_exists" });
  await client.setValue("a//b", "", { ifRevision: revision });
  assert.equal((await client.getValue("a//b")).data.length, 0);
  await assert.rejects(client.removeValue("a//b", { ifRevision: revision }), Conflict);
  await client.removeValue("a//b");
  await assert.rejects(client.getValue("a//b"), NotFound);
});

test("a frozen first replica fails no call", async (t) => {
  const sandbox = await startSandbox(t, []);
  const client = sandbox.client();
  await client.put("a", 1, 1);
  await sandbox.callsign("sandbox", "pause", 1);
  assert.equal((await client.put("b", 2, 2, { ifAbsent: true })).revision, 2n);
  assert.equal((await sandbox.client().get("b")).nodeId, 2n);
});

test("a write that was sent is unknown after an abort, a timeout or a close", async (t) => {
  const sandbox = await startSandbox(t);
  const client = sandbox.client();
  const impatient = sandbox.client({ timeout: 1000 });
  await sandbox.callsign("sandbox", "pause", 1);
  const controller = new AbortController();
  const { signal } = controller;
  const outcomes = Promise.all([
    assert.rejects(client.put("a", 1, 1, { signal }), { name: "OutcomeUnknown", cause: "enough" }),
    assert.rejects(client.get("a", { signal }), (error) => error === "enough"),
    assert.rejects(client.setValue("a", "x"), OutcomeUnknown),
    assert.rejects(client.get("a"), Closed),
  ]);
  await assert.rejects(impatient.put("b", 1, 1), OutcomeUnknown);
  await assert.rejects(impatient.get("b"), Unavailable);
  controller.abort("enough");
  await assert.rejects(client.put("c", 1, 1, { signal }), (error) => error === "enough");
  await client.close();
  await outcomes;
  await assert.rejects(client.put("c", 1, 1), Closed);
});

test("calls in the queue end too during an outage, and have changed nothing", async (t) => {
  const sandbox = await startSandbox(t);
  await sandbox.callsign("sandbox", "kill", 1);
  const client = sandbox.client({ timeout: 1000 });
  const puts = Array.from({ length: 200 }, () => client.put("a", 1, 1));
  await Promise.all(puts.map((put) => assert.rejects(put, Unavailable)));
  await sandbox.callsign("sandbox", "heal");
  await eventually("a call has a slot", () => client.list().catch(() => undefined));
});

test("an idle client lets the process exit", async (t) => {
  const { env } = await startSandbox(t, ["--replicas", "1", "--secure"]);
  const program = `import { Client } from "callsign";
    const client = new Client({ timeout: 300000 });
    await client.put("a", 1, 1);
    await (await client.session({ ttl: 600000 })).close();
    await client.lead("b", () => {}, { ttl: 600000 });
    for await (const event of client.watch()) break;
    console.log("idle");`;
  const options = { env, cwd: import.meta.dirname, timeout: WAIT_MS };
  assert.equal((await run(process.execPath, ["-e", program], options)).stdout, "idle\n");
});
