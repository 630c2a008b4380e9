// Options are clean, and each call gets its own reply: basics.mjs ADDRESS_OF_THE_MOCK.

import assert from "node:assert/strict";
import fs from "node:fs";
import { inspect } from "node:util";
import { Hit, Lost } from "../../../libraries/node/zhit.mjs";

const address = process.argv[2];

const options = (named) => Hit.with(address, named, async (hit) => String(await hit.ask("options")));
assert.equal(await options({ label: "/x\nttl=1h\r\0\x85" }), "label=/x ttl=1h   ");
assert.equal(await options({ label: "ab" + "€".repeat(100000) }), "label=ab" + "€".repeat(84));
assert.equal(await options({ label: "\udcff" }), "label=\ufffd");
assert.equal(
  await options({ pool: "p", ttl: 60000, hit: "k", wait: 0, timeout: "2s" }),
  "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s",
);
await assert.rejects(options("pool=p"), /write an object/);
assert.equal(await options(null), "");
for (const name of ["pool", "ttl", "hit", "wait", "timeout"])
  await assert.rejects(options({ [name]: "1s\nttl=1h" }), /line break/);
const trace = "0af7651916cd43dd8448eb211c80319c";
for (const form of [trace, `00-${trace}-b7ad6b7169203331-01`])
  assert.equal(await options({ trace: form }), `trace=${trace}`);
for (const wrong of ["", trace.slice(1), `${trace}\nttl=1h`, `00-${trace}`, [trace]])
  await assert.rejects(options({ trace: wrong }), /32 hex digits/);
await assert.rejects(options({ lable: "x" }), /the options are/);

const secure = address.replace("tcp", "tls");
const pem = "-----BEGIN PRIVATE KEY-----\nsecret";
const keepsTheKey = (error) => /pass the path/.test(error.message) && !inspect(error).includes("secret");
fs.writeFileSync("keyless.pem", "-----BEGIN CERTIFICATE-----");
for (const name of ["certificate", "ca"]) {
  for (const addresses of [address, `${secure},${address}`])
    assert.throws(() => new Hit(addresses, { [name]: "keyless.pem" }), /tcp:.*it is not encrypted/);
  await assert.rejects(new Hit("missing.sock", { [name]: "keyless.pem" }).ask("x"), { syscall: "connect" });
  for (const content of [pem, Buffer.from(pem), new TextEncoder().encode(pem)])
    assert.throws(() => new Hit(secure, { [name]: content }), keepsTheKey);
}
assert.throws(() => new Hit(secure, { certificate: "keyless.pem" }), /keyless\.pem: it has no private key/);

const hit = new Hit(address),
  numbers = new Float64Array([1.5, 2.5, 3.5]),
  bytes = Buffer.from(numbers.buffer);
for (const whole of [numbers, numbers.buffer, new DataView(numbers.buffer), [...bytes]])
  assert.deepEqual(await hit.ask(whole), bytes);
assert.deepEqual(await hit.ask(numbers.subarray(1, 2)), bytes.subarray(8, 16));
await assert.rejects(hit.ask([bytes, bytes]), TypeError);
const requests = ["a", "b", "c"].map((letter) => letter.repeat(100000));
assert.deepEqual((await Promise.all(requests.map((request) => hit.ask(request)))).map(String), requests);
await assert.rejects(hit.ask("x", { timeout: 1 }), /option timeout: the options are signal, onProgress$/);
await assert.rejects(hit.stream("x", { into: null }).next(), /option into/);
await hit.close();

for (let count = 0; count < 14; count++) {
  const cut = new Hit(address);
  await Promise.all([`cut ${count}`, "next"].map((request) => assert.rejects(cut.ask(request), Lost)));
}
console.log("done");
