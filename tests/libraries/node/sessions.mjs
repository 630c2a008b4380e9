// Which Hits resume a TLS session. Usage: sessions.mjs ADDRESS FOLDER_OF_ANOTHER_CA
import assert from "node:assert/strict";
import fs from "node:fs";
import { performance } from "node:perf_hooks";
import process from "node:process";
import tls from "node:tls";
import { Hit, Lost } from "../../../libraries/node/zhit.mjs";

const [address, other] = process.argv.slice(2);
const misnamed = address.replace("localhost", "127.0.0.1");
// The test replaces these files. They are copies, because the listener drops its sessions when it reloads its own.
const files = { certificate: "copy-of-own.pem", ca: "copy-of-ca.pem" };
fs.copyFileSync("own.pem", files.certificate);
fs.copyFileSync("ca.pem", files.ca);
const wrongName = { code: "ERR_TLS_CERT_ALTNAME_INVALID" };
let now = 0;
performance.now = () => now;
const sockets = [];
let hits = 0;
const { connect } = tls;
tls.connect = (...all) => sockets[sockets.push(connect(...all)) - 1];

function resumes(where = address, options = files) {
  const index = hits++;
  return Hit.with(where, { ...options, keepConnection: false }, async (hit) => {
    assert.equal(String(await hit.ask("x")), "x");
    return sockets[index].isSessionReused();
  });
}

async function isRefusedTwice(error, where, options) {
  await assert.rejects(resumes(where, options), error);
  await assert.rejects(resumes(where, options), error);
}

assert.deepEqual([await resumes(), await resumes(), await resumes()], [false, true, true]);

// Each session is used once, so the second round finds one for every Hit.
const together = () => Promise.all([resumes(), resumes(), resumes()]);
assert.deepEqual(await together(), [true, false, false]);
assert.deepEqual(await together(), [true, true, true]);

await isRefusedTwice(wrongName, misnamed);
process.env.NODE_TLS_REJECT_UNAUTHORIZED = "0";
await resumes(misnamed);
delete process.env.NODE_TLS_REJECT_UNAUTHORIZED;
await isRefusedTwice(wrongName, misnamed);

for (const [option, foreign, error] of [
  ["ca", `${other}/ca.pem`, { code: /SIGNATURE|CERT/ }],
  ["certificate", `${other}/own.pem`, Lost],
]) {
  const path = files[option];
  assert.equal(await resumes(), true);
  await isRefusedTwice(error, address, { ...files, [option]: foreign });
  const original = fs.readFileSync(path);
  fs.copyFileSync(foreign, path);
  await isRefusedTwice(error);
  fs.writeFileSync(path, original);
}

now = 29999;
assert.equal(await resumes(), true);
now = 30000;
assert.deepEqual([await resumes(), await resumes()], [false, true]);
