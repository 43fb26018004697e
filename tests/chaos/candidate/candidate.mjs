// Competes for names with the Node.js client, as main.go does: candidate.mjs lead NAME...
import { randomInt } from "node:crypto";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, LeadershipLost } from "../../../client/node/src/index.js";

// main.go explains these.
const TTL_MS = 3000;
const STEP_MS = 20;
const WIND_DOWN_MS = 200;
const SHORT_TURN_MAX_MS = 200;
const LONG_TURN_MS = 2 * TTL_MS;
const LONG_SHARE = 0.4;
const REST_MAX_MS = 1500;

function nanoseconds(ms) {
  return BigInt(ms) * 1_000_000n;
}

async function work(name, leader) {
  let end = process.hrtime.bigint() + nanoseconds(STEP_MS + randomInt(SHORT_TURN_MAX_MS));
  if (Math.random() < LONG_SHARE) end += nanoseconds(LONG_TURN_MS);
  let allowed = 0n;
  for (let now = process.hrtime.bigint(); now < end; now = process.hrtime.bigint()) {
    if (leader.isLeading()) allowed = now + nanoseconds(WIND_DOWN_MS);
    if (now >= allowed) return;
    process.stdout.write(`works ${leader.token} ${now} ${name} 0\n`);
    await sleep(STEP_MS);
  }
}

const names = process.argv.slice(3);
const client = new Client();
for (;;) {
  await sleep(randomInt(REST_MAX_MS));
  const name = names[randomInt(names.length)];
  try {
    await client.lead(name, (leader) => work(name, leader), { ttl: TTL_MS });
  } catch (error) {
    if (!(error instanceof LeadershipLost)) throw error;
  }
}
