// Does one job of ./bench jobs in Node.js. Options, jobs and output are those of ../jobs/main.go.
import { mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import process from "node:process";
import { parseArgs } from "node:util";

import { Client } from "../../../client/node/src/index.js";

const CALLERS = 16;
const NAMES = 1000;
const MANY = 10_000; // names in a list
const WARM_UP = 2; // times the length of the run, because the code is compiled while it runs

const OPTIONS = ["endpoint", "ca", "token", "cert", "key", "prefix", "seconds", "shards"];
const { values: options, positionals: [system, job] } = parseArgs({
  options: Object.fromEntries(OPTIONS.map((name) => [name, { type: "string" }])),
  allowPositionals: true,
});

function connectCallsign(opened) {
  const tokenFile = join(opened.use(mkdtempDisposableSync(join(tmpdir(), "jobs-"))).path, "token");
  writeFileSync(tokenFile, options.token);
  const endpoints = options.endpoint.split(",");
  const client = opened.use(new Client({ endpoints, ca: options.ca, tokenFile }));
  return {
    put: (name, number) => client.put(name, 1n, BigInt(number)),
    get: async (name) => (await client.get(name)).name,
    list: async (prefix) => (await client.list(prefix)).map((entry) => entry.name),
  };
}

// NODE_PATH leads to the package.
function connectEtcd(opened) {
  const { Etcd3 } = createRequire(import.meta.url)("etcd3");
  const [rootCertificate, certChain, privateKey] = [options.ca, options.cert, options.key].map(
    (path) => readFileSync(path),
  );
  const credentials = { rootCertificate, certChain, privateKey };
  const grpcOptions = { "grpc.ssl_target_name_override": "etcd.test" }; // TLS takes no IP address
  const client = new Etcd3({ hosts: options.endpoint.split(","), credentials, grpcOptions });
  opened.defer(() => client.close());
  return {
    put: (name, number) => client.put(name).value(number).exec(),
    get: (name) => client.get(name).string(),
    list: async (prefix) => (await client.getAll().prefix(prefix).exec()).kvs.map((kv) => kv.key),
  };
}

/** Calls `step` with the numbers from 0, while `goesOn` accepts them. Returns their count. */
async function repeat(callers, goesOn, step) {
  let next = 0;
  async function call() {
    while (goesOn(next)) await step(next++);
  }
  await Promise.all(Array.from({ length: callers }, call));
  return next;
}

async function rate(callers, step) {
  async function measure(seconds) {
    const began = performance.now();
    const done = await repeat(callers, () => performance.now() < began + 1000 * seconds, step);
    return (1000 * done) / (performance.now() - began);
  }
  await measure(WARM_UP * Number(options.seconds));
  return measure(Number(options.seconds));
}

function nameOf(number) {
  return `${options.prefix}/${number % NAMES}`;
}

const JOBS = {
  put: (program) => rate(CALLERS, (number) => program.put(nameOf(number), number)),

  async get(program) {
    await repeat(CALLERS, (number) => number < NAMES, (number) => program.put(nameOf(number), 1));
    return rate(CALLERS, async (number) => {
      if (!(await program.get(nameOf(number)))) throw new Error("a name is missing");
    });
  },

  // The first run adds the names, and later runs find them.
  async "list-names"(program) {
    const prefix = `/names${MANY}/`;
    if ((await program.list(prefix)).length !== MANY) {
      const add = (number) => program.put(`${prefix}workers/${number}`, 42);
      await repeat(CALLERS, (number) => number < MANY, add);
    }
    return rate(1, async () => {
      if ((await program.list(prefix)).length !== MANY) throw new Error("a list is incomplete");
    });
  },
};

const opened = new AsyncDisposableStack();
try {
  const program = { callsign: connectCallsign, etcd: connectEtcd }[system](opened);
  process.stdout.write(`${JSON.stringify({ rate: await JOBS[job](program) })}\n`);
} finally {
  await opened.disposeAsync();
}
