// One of several instances works at a time. With Node.js 26: node election.mts [NAME]
//
// client/node/README.md explains the package, and the CALLSIGN_ variables that it reads.
import { setTimeout as sleep } from "node:timers/promises";

// In your own project, import these from "callsign".
import { Client, Closed, type Leadership, LeadershipLost } from "../node/src/index.js";

const name = process.argv[2] ?? "scheduler";

// Your work goes here. A step must end within a quarter of the ttl, which is 10 s. Send the
// fencing token with every change to a database, which must refuse lower ones.
async function work({ token, isLeading }: Leadership): Promise<void> {
  while (isLeading()) {
    console.log(`work ${name} ${token}`); // for `callsign sandbox drill`
    await sleep(200);
  }
}

const client = new Client();
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => void client.close()); // stops the work, and releases the lock
}
while (true) {
  try {
    await client.lead(name, work);
  } catch (error) {
    if (error instanceof Closed) break;
    if (!(error instanceof LeadershipLost)) throw error;
    console.error(`giving up ${name}: ${error.code}`);
  }
}
process.exit(); // Node.js would wait for all lookups that a silent name server has left unfinished
