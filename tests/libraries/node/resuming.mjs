// A page of test_calls.py: node resuming.mjs SHOP ORDERS NATIVE. The servers are Shop, Orders with one slot, and c-methods.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { Hit, Instance, Lost } from "../../../libraries/node/zhit.mjs";

const [shop, orders, native] = process.argv.slice(2);
const ttl = "10m";

for (const [address, open] of [
  [shop, Instance.open],
  [native, Instance.connect],
]) {
  const session = new Hit(address, { ttl });
  const first = await open(session);
  const thing = await first.call("make", ["tea"]);
  const text = thing.save();
  const hash = createHash("sha256").update(session.key).digest("hex").slice(0, 32);
  assert.match(text, new RegExp(`^${hash}\\.\\d+\\.${thing.class}$`));
  assert.equal(await first.restore(text).call("name"), "tea");
  await first.close();

  // None of the next three web requests releases the handle by closing.
  await Instance.with(new Hit(address, { ttl, hit: session.key }), [], {}, async (second) => {
    assert.equal(await second.call("name_of", [thing]), "tea");
    assert.equal(second.restore(text).save(), text);
    for (const wrong of ["", `${hash}.x.A`, `${hash}.${"9".repeat(20)}.A`, `${hash}.1`, ` ${text}`, undefined]) {
      assert.throws(() => second.restore(wrong), /malformed/);
    }
  });
  await Instance.with(new Hit(address, { ttl, hit: session.key }), [], {}, () => {});
  const third = await open(new Hit(address, { ttl, hit: session.key }));
  const restored = third.restore(text);
  assert.equal(restored.class, thing.class);
  assert.deepEqual([await restored.call("name"), await third.call("name_of", [restored])], ["tea", "tea"]);
  restored.release();
  assert.throws(() => restored.save(), /released/);
  await third.close();

  const last = await open(new Hit(address, { hit: session.key }));
  await assert.rejects(last.restore(text).call("name"), { name: "Raised" });
  await last.close();
  await assert.rejects(open(new Hit(address, { hit: session.key })), Lost);

  for (const options of [{}, { ttl: 1 }]) {
    await Instance.with(new Hit(address, options), [], {}, async (other) => {
      const own = await other.call("make", ["milk"]);
      assert.throws(() => other.restore(text), /another Hit/);
      await assert.rejects(other.call("name_of", [thing]), /another instance/);
      if (!options.ttl) assert.throws(() => own.save(), /not a session/);
    });
  }
}

/** Returns a function that resumes a new session. */
async function begin(address, kwargs) {
  const session = new Hit(address, { ttl });
  await (await Instance.open(session, [], kwargs)).close();
  return (options) => new Hit(address, { hit: session.key, ...options });
}

// Only the last web request runs the class's `close`, and gets its error. New arguments are never ignored.
const resumeShop = await begin(shop, { close_fails: true });
await assert.rejects(Instance.open(resumeShop({ ttl }), [], { close_fails: false }), /already has one/);
const last = await Instance.open(resumeShop());
await last.call("alive");
await assert.rejects(last.close(), { type: "OSError" });

// Only a normal end of `with` commits.
const name = async (instance) => assert.equal(await instance.call("name"), "tea");
const fail = () => Promise.reject(new RangeError());
for (const [end, outcome] of [
  [(resume) => Instance.with(resume(), [], {}, name), "commit"],
  [(resume) => assert.rejects(Instance.with(resume(), [], {}, fail), RangeError), "RuntimeError"],
  [(resume) => Instance.with(resume(), [], {}, () => {}), "commit"],
  [(resume) => Instance.open(resume()).then((open) => assert.rejects(name(open), /Instance\.with/)), "Lost"],
  [(resume) => Instance.open(resume()).then((open) => open.close()), "RuntimeError"],
]) {
  await end(await begin(orders, { name: "tea" }));
  assert.equal(await Instance.with(orders, [], {}, (instance) => instance.call("last_outcome")), outcome);
}

console.log("passed");
