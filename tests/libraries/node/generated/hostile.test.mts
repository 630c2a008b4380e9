// Calls hostile.py at $ADDRESS.

import assert from "node:assert/strict";
import { Instance } from "zhit";
import { Bits, Hostile, type Fields, type VALUE, type value } from "./hostile.mjs";

const WORDS = ["class", "new", "get", "delete", "a b", "0", "größe"] as const;
const TEXTS = [...WORDS, '"', "'", "*/", "//", "\\", "\\u0022", "`${x}`", "$readText", "\n", "\u2028"] as const;

const instance = await Instance.open(process.env["ADDRESS"]!);
const hostile = await Promise.resolve(Hostile.of(instance)); // This would hang with a method `then`.

for (const name of TEXTS) {
  assert.equal(await hostile[name](), name);
  assert.equal(await hostile.member({ value: name }), name);
  assert.equal(await hostile.bits({ value: Bits[name] }), Bits[name]);
}
const special = [hostile.then__(), hostile.then_(), hostile.constructor_(), hostile.toString_()];
assert.deepEqual(await Promise.all(special), ["then", "then_", "constructor", "toString"]);

const texts = Object.fromEntries(TEXTS.map((name, index) => [name, index])) as Record<(typeof TEXTS)[number], number>;
const fields: Fields = { ...texts, then: -1, then_: -2, constructor_: -3, toString_: -4, __proto___: -5 };
assert.deepEqual(await hostile.fields({ value: fields }), fields);

const required = { args: 1, options: 2, function: 3 };
assert.deepEqual(await hostile.parameters(required), [1, 2, 3, 0, 0]);
assert.deepEqual(await hostile.parameters({ ...required, constructor_: 4, __proto___: 5 }), [1, 2, 3, 4, 5]);
await instance.close();

// Names that differ only in case keep their spelling.
// @ts-expect-error
void ((one: VALUE): value => one);
