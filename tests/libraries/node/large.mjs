// The page of test_calls.py: large.mjs ADDRESS.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import process from "node:process";
import { Instance } from "../../../libraries/node/zhit.mjs";

const server = await Instance.connect(process.argv[2]);
const size = 200_000_000;
const before = process.memoryUsage.rss();
assert.equal((await server.call("zeros", [size])).length, size);
assert.ok(process.resourceUsage().maxRSS * 1024 - before < 1.5 * size, "the result is in memory twice");

const chunks = [3_000_000, 0, 1, 1 << 20].map((length) => randomBytes(length));
const copies = chunks.map((chunk) => Buffer.from(chunk));
const echo = server.call("chunks", [copies]);
copies.forEach((copy) => copy.fill(0)); // The call has its own copy by now.
assert.ok((await echo).every((chunk, index) => chunk.equals(chunks[index])));
await server.close();
console.log("passed");
