// One scene of libraries/test_closing_in_java_and_node.py: node closing.mjs SCENE ADDRESS.

import assert from "node:assert/strict";
import { Failed, Hit, Instance } from "../../../libraries/node/zhit.mjs";

const [scene, address] = process.argv.slice(2);
const own = new RangeError("no exchange rate");
const isOwn = (error) => error === own;
const block = (hit, work) => Instance.with(hit, [], {}, work);

/** Begins a session with this call, and returns its last Hit. */
async function resume(method) {
  const first = new Hit(address, { ttl: "10m" });
  await using instance = await Instance.open(first);
  await instance.call(method);
  return new Hit(address, { hit: first.key });
}

const scenes = {
  async "last-outside"() {
    await using last = await Instance.open(await resume("pay"));
    await assert.rejects(last.call("pay"), { name: "TypeError", message: /Instance\.with/ });
  },
  "last-in-block": async () => block(await resume("pay"), (last) => last.call("pay")),
  "last-without-call": async () => block(await resume("pay"), () => {}),
  async "last-throws"() {
    await assert.rejects(
      block(await resume("pay"), () => Promise.reject(own)),
      isOwn,
    );
  },
  async cancelled() {
    const transfer = block(address, async (payments) => {
      await payments.call("pay");
      await assert.rejects(payments.call("pay", [], {}, { signal: AbortSignal.abort() }), { name: "AbortError" });
    });
    await assert.rejects(transfer, { name: "Lost", message: /^cannot commit/ });
  },
  async report() {
    const last = await Instance.open(await resume("add"));
    await last.call("add");
    await assert.rejects(last.close(), { type: "OSError" });
    await assert.rejects(
      async () => {
        await using report = await Instance.open(address);
        await report.call("add");
        throw own;
      },
      (error) => error.suppressed === own && error.error.type === "OSError",
    );
  },
  async program() {
    await Hit.with(address, {}, (hit) => hit.ask("succeed"));
    await assert.rejects(
      Hit.with(address, {}, (hit) => hit.ask("fail")),
      Failed,
    );
    {
      await using hit = new Hit(address);
      await hit.ask("fail");
      await assert.rejects(hit.close(), Failed);
    }
    const giveUp = (hit) => hit.ask("fail").then(() => Promise.reject(own));
    await assert.rejects(Hit.with(address, {}, giveUp), isOwn);
    await assert.rejects(
      async () => {
        await using hit = new Hit(address);
        await giveUp(hit);
      },
      (error) => error.suppressed === own && error.error instanceof Failed,
    );
  },
  async "stuck-program"() {
    await assert.rejects(
      Hit.with(address, { deadline: 5000 }, (hit) => hit.ask("linger")),
      { name: "Lost", message: /finished its work: the option deadline/ },
    );
  },
};

await scenes[scene]();
console.log("done");
