// tests/drill also rotates the token and the CA of a real cluster, under the example.

import assert from "node:assert/strict";
import { once } from "node:events";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";

import { Client, ConfigError } from "callsign";

import { COMMAND, eventually, makeFolder, run, startSandbox, WAIT_MS } from "./support.js";

/** @import { AddressInfo } from "node:net" */
/** @import { TLSSocket } from "node:tls" */

test("invalid settings are refused without showing a password", () => {
  for (const endpoints of ["", "8101", "ftp://a:1", "a:1/path", "a:99999", "me:secret@a:1"]) {
    assert.throws(() => new Client({ endpoints }),
      (error) => error instanceof ConfigError && !error.message.includes("secret"), endpoints);
  }
  for (const options of [{ timeout: 0 }, { timeout: NaN }, { key: "a" }, { ca: "/absent" }]) {
    assert.throws(() => new Client(options), ConfigError);
  }
});

test("a profile is not replaced by localhost", (t) => {
  process.env.CALLSIGN_PROFILE = "production";
  t.after(() => delete process.env.CALLSIGN_PROFILE);
  assert.throws(() => new Client(), /reads no profiles/);
  assert.doesNotThrow(() => new Client({ endpoints: "a.test:1" }));
});

test("a token goes over plain HTTP only to loopback", (t) => {
  const tokenFile = join(makeFolder(t), "token");
  writeFileSync(tokenFile, "secret\n");
  const endpoints = "localhost:1, 127.1.2.3:1,[::1]:1,https://a.test";
  assert.doesNotThrow(() => new Client({ endpoints, tokenFile }));
  for (const other of ["192.0.2.1:1", "127.0.0.1.test:1", "[2001:db8::1]:1"]) {
    const options = { endpoints: `${endpoints},${other}`, tokenFile };
    assert.throws(() => new Client(options), /without TLS/);
    assert.doesNotThrow(() => new Client({ ...options, insecureToken: true }));
  }
});

test("it follows the token, and keeps the last valid one", async (t) => {
  const sandbox = await startSandbox(t, ["--replicas", "1", "--secure"]);
  const token = readFileSync(sandbox.files.tokenFile, "utf8").trim();
  const tokenFile = join(makeFolder(t), "token");
  writeFileSync(tokenFile, "wrong");
  const client = sandbox.client({ tokenFile });
  await assert.rejects(client.put("a", 1, 1), { name: "Refused", code: "unauthorized" });
  writeFileSync(tokenFile, `\ufeff# for curl\r\nAuthorization: Bearer ${token}\r\n`);
  await client.put("a", 1, 1);
  writeFileSync(tokenFile, "");
  await eventually("it warns", async () => await client.get("a") && sandbox.warnings.length > 0);
  assert.match(sandbox.warnings[0], /keeping the former content/);
});

test("a job uses the cluster of its lock", async (t) => {
  const sandbox = await startSandbox(t);
  const program = `import { Client } from "callsign";
    console.log((await new Client().get("job")).name);`;
  const words = ["run", "job", "--endpoint", sandbox.endpoints[0], "--", process.execPath, "-e"];
  const options = { env: { ...sandbox.env, CALLSIGN_ENDPOINTS: "" }, cwd: import.meta.dirname };
  assert.equal((await run(COMMAND, [...words, program], options)).stdout, "job\n");
});

/** @param {string} folder @param {string} name */
async function makeCertificate(folder, name) {
  const [cert, key] = [join(folder, `${name}.crt`), join(folder, `${name}.key`)];
  await run("openssl", ["req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", `/CN=${name}`,
    "-addext", "subjectAltName=IP:127.0.0.1", "-config", "/dev/null",
    "-out", cert, "-keyout", key]);
  return { cert, key };
}

test("it follows its certificate, also if the key is replaced later", async (t) => {
  const folder = makeFolder(t);
  const [own, first, second] = await Promise.all(
    ["server", "first", "second"].map((name) => makeCertificate(folder, name)));
  const tls = { cert: readFileSync(own.cert), key: readFileSync(own.key), requestCert: true };
  // It gives the name in the client's certificate.
  const server = createServer({ ...tls, rejectUnauthorized: false }, (request, response) => {
    const name = /** @type {TLSSocket} */ (request.socket).getPeerCertificate().subject.CN;
    response.end(JSON.stringify({ name, node_id: 1, process_id: 1, revision: 1 }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const endpoints = `127.0.0.1:${/** @type {AddressInfo} */ (server.address()).port}`;

  await using distrustful = new Client({ endpoints, ca: first.cert, timeout: 1000 });
  await assert.rejects(distrustful.put("a", 1, 1), { name: "Unavailable" });

  let hasWarned = false;
  const onWarning = () => hasWarned = true;
  const options = { endpoints, ca: own.cert, ...first, onWarning, timeout: WAIT_MS };
  await using client = new Client(options);
  const presented = async () => (await client.get("a")).name;
  copyFileSync(second.cert, first.cert);
  await eventually("it keeps the first", async () => await presented() === "first" && hasWarned);
  copyFileSync(second.key, first.key);
  await eventually("it takes the second", async () => await presented() === "second");
});
