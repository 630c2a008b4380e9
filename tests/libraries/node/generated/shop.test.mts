// Calls the class Shop of shop.py at $ADDRESS.

import assert from "node:assert/strict";
import { PassThrough, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import test from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { Handle, Instance, Value } from "zhit";
import {
  Cart,
  Right,
  Shop,
  type ChainedShop,
  type Item,
  type LaterShop,
  type Misc,
  type Order,
  type Pending,
} from "./shop.mjs";

const address = process.env["ADDRESS"]!;

function check(name: string, work: (shop: Shop) => Promise<void>) {
  for (const start of ["open", "connect"] as const) {
    test(`${name}, after ${start}`, async () => {
      const instance = await Instance[start](address);
      await work(Shop.of(instance)).finally(() => instance.close());
    });
  }
}

const label = { text: "tea" };
const part: Item = { price: "1.50", size: "SMALL", rights: Right.READ, place: null, label, parts: [] };

check("records and enums arrive as their own classes", async (shop) => {
  const item: Item = { ...part, rights: Right.READ | Right.WRITE, place: { x: 1, y: 0.5 }, parts: [part] };
  assert.deepEqual(await shop.item({ value: item }), item);
  const start = "Item(price=Decimal('1.50'), size=<Size.SMALL: 's'>, rights=<Right.";
  const seen = await shop.seen();
  const inner = `${start}READ: 1>, place=None, label={'text': 'tea'}, parts=[])`;
  assert.equal(seen, `${start}ALL: 3>, place=Point(x=1.0, y=0.5), label={'text': 'tea'}, parts=[${inner}])`);
  // @ts-expect-error
  "HUGE" satisfies Item["size"];
});

check("a record keeps the class and the fields of its subclass", async (shop) => {
  const offer = await shop.offer({ item: part });
  assert.deepEqual(offer, { ...part, label: { text: "sale" } });
  offer.price = "2";
  await shop.item({ value: offer });
  assert.match(await shop.seen(), /^Offer\(price=Decimal\('2'\), .*'color': 'red'.*, discount=30\)$/);
  assert.match(await shop.show({ order: await shop.rush() }), /^Rush\(/);
});

check("a record keeps its cached values only until it is edited", async (shop) => {
  const cached = async (edit: (order: Order) => unknown) => {
    const order = await shop.order();
    edit(order);
    return shop.cached({ order });
  };
  assert.equal(await cached((order) => (order.count = 5)), "None");
  assert.equal(await cached((order) => order.prices.push(1)), "None");
  assert.equal(await cached((order) => delete order.notes["scan"]), "None");
  assert.equal(await cached((order) => (order.notes["scan"] as Buffer).fill(0)), "None");
  assert.equal(await cached((order) => (order.notes["due"] as Date).setTime(0)), "None");
  assert.equal(await cached(() => {}), "10.0");
  assert.equal(await cached((order) => (order.prices = [10])), "10.0");
});

check("undeclared fields return exactly as they came", async (shop) => {
  assert.equal(await shop.show({ order: await shop.parcel() }), await shop.seen());
  assert.equal(await shop.show({ label: await shop.sticker() }), await shop.seen());
  for await (const order of await shop.parcels()) assert.equal(await shop.show({ order }), await shop.seen());
  const [order, seen] = await later((shop) => [shop.parcel(), shop.seen()] as const);
  assert.equal(await shop.show({ order: order.get() }), seen.get());
  assert.equal(await shop.total_in({ order: await shop.parcel_with_cart() }), 3);
});

check("all other types make the round trip", async (shop) => {
  const misc: Misc = {
    day: "2026-12-24",
    hour: "18:00:00",
    aware: new Date(0),
    naive: "2026-12-24T18:00:00",
    span: -1500,
    key: "12345678-1234-5678-1234-567812345678",
    file: "/a/b",
    raw: Buffer.of(1),
    pairs: new Set([[1, 2]]),
    by_number: new Map([[1, 2]]),
    by_name: { ["__proto__"]: "1", $: "2" },
  };
  assert.deepEqual(await shop.misc({ value: misc }), misc);
  const seen = await shop.seen();
  for (const part of ["day=datetime.date(", "hour=datetime.time(", "naive=datetime.datetime(", "key=UUID("]) {
    assert.ok(seen.includes(part), seen);
  }
  assert.match(seen, /Path\('\/a\/b'\), raw=b'\\x01', pairs=\{\(1, 2\.0\)\}, by_number=\{1: 2\.0\}, by_name=.*Decimal/);
  assert.deepEqual(await shop.by_number({ value: new Map() }), new Map());
  assert.deepEqual(await shop.keys({ value: await shop.numbered() }), ["7", "1"]);
});

check("a promise or another built-in object is not an empty dict or record", async (shop) => {
  for (const value of [Promise.resolve(), new Date(), new URLSearchParams("a=b")] as never[]) {
    await assert.rejects(shop.by_name({ value }), /cannot send \w+ as a dict or record/);
    await assert.rejects(shop.item({ value: { ...part, label: value } }), /cannot send \w+ as a dict or record/);
  }
  assert.deepEqual(await shop.by_name({ value: runInNewContext("new Map([['a', 1]])") }), { a: 1 });
});

check("an int stays an int, and a float a float", async (shop) => {
  for (const [value, seen] of [[2, "2.0"] as const, [-0, "-0.0"] as const, [1e21, "1e+21"] as const]) {
    assert.deepEqual([await shop.real({ value }), await shop.seen()], [value, seen]);
  }
  assert.deepEqual([await shop.integer({ value: -0 }), await shop.seen()], [0, "0"]);
  assert.equal(await shop.integer({ value: 2n ** 80n }), 2n ** 80n);
  await assert.rejects(shop.integer({ value: 1.5 }), /cannot send 1.5 as an integer/);
  assert.equal(await shop.as_float({ value: 2n ** 60n }), 2 ** 60);
  const half = new Value("npscalar", Float64Array.of(0.5), { dtype: "<f8", shape: [] });
  assert.equal(await shop.as_float({ value: half }), 0.5);
});

check("a result that contradicts its annotation throws", async (shop) => {
  await assert.rejects(shop.as_float({ value: null }), /the result of as_float: expected a number, but got null/);
  for (const value of [2n ** 60n + 1n, 10n ** 400n]) {
    await assert.rejects(shop.as_float({ value }), /expected a number, but got BigInt/);
  }
  const items = await shop.as_items({ value: [new Value("enum", "LARGE", { class: "shop:Size" }), 7, 8] });
  assert.deepEqual(await items.next(), { done: false, value: "LARGE" });
  await assert.rejects(items.next(), /expected one of SMALL, LARGE, but got Number/);
  assert.equal((await items.next()).done, true);
});

check("a handle of another class throws", async (shop) => {
  await shop.as_basket({ value: await shop.basket() });
  const error = /expected a handle of Basket, but got a handle of shop:Cart/;
  await assert.rejects(shop.as_basket({ value: await shop.cart() }), error);
});

check("each kind of parameter gets its argument", async (shop) => {
  assert.equal(await shop.mixed(), "(1, 2, 3, (), 4)");
  assert.equal(await shop.mixed({ a: 5, c: 6, d: null }), "(5, 2, 6, (), None)");
  assert.equal(await shop.mixed({ a: 5, b: 6, c: 7, rest: ["x", 8], d: 9 }), "(5, 6, 7, ('x', 8), 9)");
  await assert.rejects(shop.mixed({ b: 5 }), /cannot call mixed without a/);
  // @ts-expect-error
  await assert.rejects(shop.real({}), /missing 1 required/);
});

check("a derived class may hide a method, and an untyped parameter takes a typed handle", async (shop) => {
  assert.equal(await (await shop.basket()).total({ currency: "EUR" }), "3 EUR");
  const echoed = await shop.untyped({ value: await shop.cart() });
  assert.ok(echoed instanceof Handle);
  assert.equal(await shop.total_of({ cart: Cart.of(echoed) }), 3);
});

check("a generator of bytes is also a download", async (shop) => {
  for (const source of [Readable.from(["t", "ea"]), Buffer.from("tea")]) {
    const into = new PassThrough();
    assert.deepEqual([await shop.upper_into({ source }, { into }), await text(into.end())], [7, "TEA"]);
  }
  await assert.rejects(shop.upper({ source: await shop.chunks() }), /a generator of the same instance/);
  assert.equal(await text(await shop.chunks()), "ab");
});

test("later returns typed placeholders", async () => {
  const [total, item, mixed] = await Instance.later(address, [], {}, (later) => {
    const shop = Shop.later(later);
    return [shop.total_of({ cart: shop.cart() }), shop.item({ value: part }), shop.mixed({ a: 5 })] as const;
  });
  assert.deepEqual([total.get(), item.get(), mixed.get()], [3, part, "(5, 2, 3, (), 4)"]);
  assert.equal(item.get(), item.get());
});

function later<T>(work: (shop: ChainedShop) => T | Promise<T>): Promise<T> {
  return Instance.later(address, [], {}, (server) => work(Shop.later(server)));
}

test("any result is an argument, also inside a dict or record", async () => {
  const results = await later((shop) => {
    const seven = shop.integer({ value: 7 });
    const inner = shop.item({ value: part });
    const place = { x: shop.real({ value: 0.5 }), y: 1 };
    return {
      integer: shop.integer({ value: seven }),
      named: shop.by_name({ value: { a: seven } }),
      keyed: shop.by_number({ value: new Map([[seven, "a"]]) }),
      untyped: shop.untyped({ value: [{ seven }] }),
      item: shop.item({ value: { ...part, place, parts: [inner, part] } }),
    };
  });
  assert.deepEqual(results.keyed.get(), new Map([[7, "a"]]));
  const item = { ...part, place: { x: 0.5, y: 1 }, parts: [part, part] };
  const expected = { integer: 7, named: { a: 7 }, keyed: {}, untyped: [{ seven: 7 }], item };
  assert.equal(JSON.stringify(results), JSON.stringify(expected));
});

test("a placeholder is refused where a direct call would convert its value", async () => {
  const cases: [string, string, (shop: ChainedShop) => unknown][] = [
    ["double", "int64", (shop) => shop.integer({ value: shop.real({ value: 2.5 }) })],
    ["timedelta", "double", (shop) => shop.real({ value: shop.span() })],
    ["Size", "text", (shop) => shop.text({ value: shop.size() })],
    ["text", "decimal", (shop) => shop.prices({ value: ["1", shop.seen()] })],
    ["text", "decimal", (shop) => shop.item({ value: { ...part, parts: [{ ...part, price: shop.seen() }] } })],
    ["list<text>", "list<decimal>", (shop) => shop.prices({ value: shop.words() })],
    ["double", "int64", (shop) => shop.by_name({ value: { a: shop.real({ value: 2.5 }) } })],
    ["double", "int64", (shop) => shop.by_number({ value: new Map([[shop.real({ value: 2.5 }), "a"]]) })],
    ["timedelta", "double", (shop) => shop.pair({ value: [1, shop.span()] })],
    ["double", "int64", (shop) => shop.integers({ value: new Set([shop.real({ value: 2.5 })]) })],
    ["list<int64>", "set<int64>", (shop) => shop.integers({ value: shop.counts() as never })],
    ["dict<text, double>", "dict<text, int64>", (shop) => shop.by_name({ value: shop.rates() })],
    ["Order", "Item", (shop) => shop.item({ value: shop.order() as never })],
    ["Bits", "Right", (shop) => shop.item({ value: { ...part, rights: shop.bits() } })],
  ];
  for (const [found, wanted, work] of cases) {
    const error = new RegExp(`the argument value of \\w+: its type is ${found}, .* to ${wanted};`);
    await assert.rejects(later(work), error);
    await assert.rejects(Shop.fakeLater({}, work), error);
  }
});

test("a placeholder of another type is accepted if its value needs no conversion", async () => {
  const results = await later((shop) => {
    const seven = shop.integer({ value: 7 });
    return [
      shop.real({ value: seven as never }),
      shop.integer({ value: shop.untyped({ value: seven }) as never }),
      shop.mixed({ d: seven }),
      shop.by_name({ value: shop.by_name({ value: { a: 1 } }) }),
      shop.total_of({ cart: shop.as_basket({ value: shop.cart() }) as never }),
    ] as const;
  });
  assert.equal(JSON.stringify(results), JSON.stringify([7, 7, "(1, 2, 3, (), 7)", { a: 1 }, 3]));
});

test("a placeholder is not a value", async () => {
  await later(async (shop) => {
    const seen = shop.seen();
    assert.equal(inspect(seen), "[placeholder for the result of seen]");
    // @ts-expect-error
    if (seen) shop.cart();
    return seen;
  });
  // @ts-expect-error
  void ((shop: ChainedShop) => shop.integer({ value: shop.seen() }));
  // @ts-expect-error
  void ((shop: ChainedShop) => shop.real({ value: 1 }) + 1);
  for (const work of [
    (shop: ChainedShop) => assert.throws(() => `${shop.seen()}`),
    (shop: ChainedShop) => assert.throws(() => JSON.stringify(shop.cart())),
    async (shop: ChainedShop) => (await shop.seen()) && shop.cart(),
    async (shop: ChainedShop) => (await shop.cart()).total(),
  ]) {
    await assert.rejects(later<unknown>(work), /cannot (use|await) the placeholder for the result of (seen|cart)/);
    await assert.rejects(Shop.fakeLater<unknown>({}, work), /cannot (use|await) the placeholder/);
  }
});

test("whoever implements the interface for later gets plain arguments", async () => {
  class Known implements Pending<number> {
    get = () => 2;
  }
  const halve = (shop: Pick<LaterShop, "real">) => shop.real({ value: 1 });
  assert.equal(halve({ real: ({ value }) => ({ get: () => value / 2 }) }).get(), 0.5);
  assert.equal(halve({ real: () => new Known() }).get(), 2);
  const last = await later((shop) => {
    let result = shop.real({ value: 3 });
    const plain: LaterShop = shop;
    result = halve(plain satisfies ChainedShop);
    return result;
  });
  assert.equal(last.get(), 1);
});

test("the fake for with also serves later", async () => {
  const cart: Cart = { total: async () => 3, [Symbol.dispose]() {} };
  const fake: Partial<Shop> = {
    cart: async () => cart,
    total_of: async (args) => Number(args.cart === cart),
    by_name: async ({ value }) => Object.assign(value, { count: Object.keys(value).length, [`${value["a"]}`]: 0 }),
  };
  const [first, second, same] = await Shop.fakeLater(fake, (shop) => {
    const value = { a: shop.cart().total() };
    const named = shop.by_name({ value });
    Object.assign(value, { late: 1 });
    return [named, shop.by_name({ value: named }), shop.total_of({ cart: shop.cart() })] as const;
  });
  assert.deepEqual([first.get(), second.get(), same.get()], [{ a: 3, count: 1, 3: 0 }, { a: 3, count: 3, 3: 0 }, 1]);
  assert.equal((await Shop.fakeLater({ span: async () => 1500 }, (shop) => shop.span())).get(), 1500);
  let calls: Pending<unknown>[] = [];
  const failed = Shop.fakeLater(fake, (shop) => (calls = [shop.cart().total(), shop.seen(), shop.cart().total()]));
  await assert.rejects(failed, /cannot call seen: the fake of the instance has no such method/);
  assert.equal(calls[0]!.get(), 3);
  assert.throws(() => calls[2]!.get(), /did not run/);
});
