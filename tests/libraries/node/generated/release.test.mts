// Was generated and compiled for the class Before of shop.py, and calls the class After at $ADDRESS.

import assert from "node:assert/strict";
import { Instance } from "zhit";
import { Bits, Grown, Release } from "./release.mjs";

await Instance.with(process.env["ADDRESS"]!, [], {}, async (instance) => {
  const release = Release.of(instance);
  assert.equal(await release.move({ a: 7, b: 2 }), 5);
  await assert.rejects(release.move_positional({ a: 7, b: 2 }), /its parameter a has moved from position 1 to 2/);
  await assert.rejects(release.rename_parameter({ old: 1 }), /unexpected keyword argument 'old'/);
  await assert.rejects(release.old_name(), /the class has no such method/);
  await assert.rejects(release.tidy(), /expected no result/);
  await assert.rejects(release.bits({ value: Bits.READ }), /READ/);
  await assert.rejects((await release.all_bits()).next(), /the server's flag READ is 2, which means something else/);
  assert.deepEqual(await release.grown({ value: Grown.ALL }), [3, 0, 4, 7]);
  await assert.rejects(release.moved(), /the server's flag LIST is 1, which means something else/);
  assert.equal(await release.reset(), undefined);
  await assert.rejects(release.mistyped({ value: [1, 1] }), /expected text, but got Number/);
  await assert.rejects(release.mistyped({ value: ["a", 0.5] }), /expected an integer, but got Number/);
  await assert.rejects(release.mistyped({ value: ["a", 1, 2] }), /expected 2 items/);
});
