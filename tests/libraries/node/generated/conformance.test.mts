// Calls the conformance suite's C server at $C_ADDRESS, and its Python class at $PYTHON_ADDRESS.

import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { Handle, Instance } from "zhit";
import { Methods, Thing } from "./methods.mjs";
import { Sample } from "./sample.mjs";

// This server declares no results.
await Instance.with(process.env["C_ADDRESS"]!, [], {}, async (instance) => {
  const methods = Methods.of(instance);
  assert.equal(await methods.dot({ a: [1, 2], b: Float64Array.of(3, 4) }), 11);
  const made = await methods.make({ name: "tea" });
  assert.ok(made instanceof Handle);
  assert.deepEqual([await Thing.of(made).name(), await methods.name_of({ thing: Thing.of(made) })], ["tea", "tea"]);
  const into = new PassThrough();
  assert.deepEqual([await methods.upper({ body: new Blob(["tea"]) }, { into }), await text(into.end())], [3, "TEA"]);
});

await Instance.with(process.env["PYTHON_ADDRESS"]!, ["a"], { size: 1 }, async (instance) => {
  const sample = Sample.of(instance);
  assert.equal(await sample.describe({ text: "b", size: 2 }), "a 1 b 2");
  assert.equal(await sample.name_of({ thing: await sample.make({ name: "tea" }) }), "tea");
  assert.equal(await sample.digest({ stream: Buffer.of() }), "0 1");
  assert.equal(await sample.ignore({ rest: [1, 2] }), "ignored");
  assert.deepEqual(await (await sample.count({ end: 1 })).next(), { done: false, value: 0 });
  await assert.rejects(sample.fail({ text: "tea", size: 0 }), /IndexError: no tea/);
});
