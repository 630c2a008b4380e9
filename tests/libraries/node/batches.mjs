// A page of test_calls.py: batches.mjs ADDRESS

import assert from "node:assert/strict";
import { Instance, Value } from "../../../libraries/node/zhit.mjs";

const server = await Instance.connect(process.argv[2]);

const tokens = await server.call("tokens", [100]);
const [, first] = (await tokens.next()).value;
assert.equal(await server.call("alive"), 16);
await tokens.return();
assert.deepEqual([await server.call("alive"), await first.call("number")], [1, 0]);

for (const count of [0, 16, 100]) {
  const numbers = [];
  for await (const [number] of await server.call("tokens", [count])) numbers.push(number);
  assert.deepEqual(numbers, [...Array(count).keys()]);
}

const span = new Value("timedelta", [-1, 86398, 500000]);
assert.deepEqual(await server.call("later", [new Date(0), span]), [new Date(-1500), span]);

await server.close();
console.log("passed");
