// Runs three blocks on a kept connection, for test_keeping.py: quits.mjs ADDRESS [signal]

import assert from "node:assert/strict";
import process from "node:process";
import { Hit, Instance } from "../../../libraries/node/zhit.mjs";

const [address, hasSignal] = process.argv.slice(2);
const options = hasSignal ? { signal: new AbortController().signal } : {};
for (const number of [1, 2, 3]) {
  const hit = new Hit(address, { keepConnection: true });
  const echo = await Instance.later(hit, [], {}, (shop) => shop.call("echo", [number]), options);
  assert.equal(echo.get(), number);
}
