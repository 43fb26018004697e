import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Closed, LeadershipLost, NotFound, Refused } from "callsign";

import { aborted, eventually, startSandbox } from "./support.js";

/** @typedef {Awaited<ReturnType<typeof startSandbox>>} Sandbox */

const LONG = { ttl: 600_000 };

/** @param {Sandbox} sandbox */
async function lastEnd(sandbox) {
  const { holders } = JSON.parse(await sandbox.callsign("history", "a", "--json"));
  return [holders.at(-1).outcome, holders.at(-1).reason ?? ""];
}

/** @param {Sandbox} sandbox */
async function states(sandbox) {
  const response = await fetch(`${sandbox.endpoints[0]}/api/locks?name=a`);
  const { locks } = /** @type {{ locks: { state: string }[] }} */ (await response.json());
  return locks.map((ticket) => ticket.state).join();
}

test("it returns the result, and reports a success with its role and address", async (t) => {
  const sandbox = await startSandbox(t);
  const client = sandbox.client();
  const options = { ...LONG, role: /** @type {const} */ ("job"), address: "here:1" };
  const result = await client.lead("a", async ({ token, timeLeft, cause }) => {
    const entry = await client.get("a", { address: true });
    assert.deepEqual([entry.revision, entry.address, cause], [token, "here:1", undefined]);
    assert.ok(timeLeft() > 0 && timeLeft() <= LONG.ttl * 0.75);
    return 42;
  }, options);
  assert.equal(result, 42);
  await assert.rejects(client.get("a"), NotFound);
  assert.deepEqual(await lastEnd(sandbox), ["succeeded", ""]);
  assert.equal(JSON.parse(await sandbox.callsign("ps", "--json")).kind, "job");
  assert.deepEqual(sandbox.warnings, []);
});

test("it passes on an exception, and reports only its type", async (t) => {
  const sandbox = await startSandbox(t);
  const error = new (class Überlauf extends Error {})("secret");
  await assert.rejects(sandbox.client().lead("a", () => Promise.reject(error), LONG), error);
  assert.deepEqual(await lastEnd(sandbox), ["failed", "?berlauf"]);
});

test("work that obeys its signal after a pause has not failed", async (t) => {
  const sandbox = await startSandbox(t);
  await assert.rejects(sandbox.client().lead("a", async ({ signal }) => {
    await fetch(`${sandbox.endpoints[0]}/api/singletons/pause`,
      { method: "POST", body: '{"name":"a"}' });
    await sleep(LONG.ttl, undefined, { signal });
  }, LONG), { name: "LeadershipLost", code: "removed" });
  assert.deepEqual(await lastEnd(sandbox), ["stopped", ""]);
});

test("work that blocks the event loop sees its deadline", async (t) => {
  const sandbox = await startSandbox(t);
  await assert.rejects(sandbox.client().lead("a", ({ isLeading, signal }) => {
    const began = performance.now();
    while (isLeading()) assert.ok(performance.now() - began < 2000, "the lease has ended");
    assert.ok(signal.aborted);
  }, { ttl: 2000 }), { name: "LeadershipLost", code: "no_proof" });
  assert.deepEqual(await lastEnd(sandbox), ["failed", "lease not renewed"]);
});

test("checkpoints need the lock", async (t) => {
  const client = (await startSandbox(t)).client();
  await assert.rejects(client.lead("a", async ({ setValue, removeValue, isLeading }) => {
    await setValue("kept", "1");
    await setValue("removed", "1");
    await removeValue("removed");
    await client.remove("a");
    await assert.rejects(removeValue("kept"), { name: "LeadershipLost", code: "lock_not_held" });
    assert.equal(isLeading(), false);
    await setValue("kept", "2");
  }, LONG), { name: "LeadershipLost", code: "removed" });
  const former = await client.lead("a", (leadership) => leadership, LONG);
  assert.equal(former.isLeading(), false);
  await assert.rejects(former.setValue("kept", "3"), LeadershipLost);
  assert.equal(String((await client.getValue("kept")).data), "1");
  await assert.rejects(client.getValue("removed"), NotFound);
});

test("a checkpoint is not retried after the end of its lock", async (t) => {
  const sandbox = await startSandbox(t);
  let refused;
  await sandbox.client().lead("a", async ({ setValue }) => {
    await sandbox.callsign("sandbox", "kill", 1);
    refused = assert.rejects(setValue("late", "1"), /is not held$/)
      .finally(() => sandbox.callsign("sandbox", "restart", 1));
  }, LONG);
  await refused;
  await assert.rejects(sandbox.client().getValue("late"), NotFound);
});

test("closing waits for the work, which can save a last checkpoint", async (t) => {
  const sandbox = await startSandbox(t);
  const [first, second] = [sandbox.client(), sandbox.client()];
  const began = Promise.withResolvers();
  const stopped = assert.rejects(first.lead("a", async ({ signal, setValue }) => {
    began.resolve(undefined);
    await aborted(signal);
    assert.equal(await states(sandbox), "held,waiting");
    await setValue("checkpoint", "last");
  }, LONG), Closed);
  await began.promise;
  const successor = second.lead("a", () => second.getValue("checkpoint"), LONG);
  await eventually("it waits", async () => await states(sandbox) === "held,waiting");
  await first.close();
  await stopped;
  assert.equal(String((await successor).data), "last");
  await assert.rejects(first.lead("a", () => assert.fail("it leads")), Closed);
});

test("a candidate outlasts an outage, until it is aborted", async (t) => {
  const sandbox = await startSandbox(t);
  await sandbox.callsign("sandbox", "kill", 1);
  const client = sandbox.client({ timeout: 1000 });
  const controller = new AbortController();
  const { signal } = controller;
  const given = client.lead("b", () => assert.fail("it leads"), { signal });
  const kept = client.lead("a", () => "led");
  await eventually("both warn", () => sandbox.warnings.length >= 2);
  controller.abort(new RangeError());
  await assert.rejects(given, RangeError);
  await sandbox.callsign("sandbox", "heal");
  assert.equal(await kept, "led");
});

test("a request that can never succeed is not retried", async (t) => {
  const client = (await startSandbox(t)).client();
  await assert.rejects(client.lead("a", () => {}, { ttl: 10 }), Refused);
  await assert.rejects(client.lead("", () => {}), Refused);
});

test("the calls of one client exclude each other", async (t) => {
  const client = (await startSandbox(t)).client();
  let last = 0n;
  await Promise.all(Array.from({ length: 100 }, () => client.lead("a", async ({ token }) => {
    assert.ok(token > last);
    last = token;
    assert.equal((await client.get("a")).revision, token);
    assert.equal(last, token);
  }, LONG)));
});
