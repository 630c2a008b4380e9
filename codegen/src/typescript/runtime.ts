/** A number, or a bigint if it is beyond 53 bits. */
export type Integer = number | bigint;

/** A duration. The server keeps three decimal places. */
export type Milliseconds = number;

/** A readable stream, an async generator, a `Request`, a `Blob` or bytes. */
export type Upload = AsyncIterable<zhit.Bytes> | zhit.WebBody | Uint8Array;

/** `into` gets the method's output, and stays open. After an error, its bytes are invalid. */
export type DownloadOptions = zhit.AskOptions & { into: import("node:stream").Writable };

/** The result of a call in `Instance.later`, which `get` returns once that has ended. */
export type Pending<T> = { get(): T };

/** Returns the client's own handle, which you can `save`, `release` or pass to the `of` of a derived class. */
export function handleOf(typed: object): zhit.Handle {
  const target: unknown = typed instanceof $Wrapper ? typed[$target] : typed;
  if (target instanceof zhit.Handle) return target;
  throw new TypeError("cannot get the handle of this object: no call of this module has returned it");
}

/** Keeps classes with the same methods apart. No object has this key, so a fake needs none. */
declare const $kind: unique symbol;

const $target = Symbol("target");

class $Wrapper<T> {
  readonly [$target]: T;
  constructor(target: T) {
    this[$target] = target;
  }
}

class $Handle extends $Wrapper<zhit.Handle> {
  [Symbol.dispose](): void {
    this[$target].release();
  }
}

class $Later extends zhit.Placeholder {
  readonly [$target]: zhit.Later;
  constructor(later: zhit.Later, get?: () => unknown) {
    super(later, get);
    this[$target] = later;
  }
}

/** A `Pending` that the compiler refuses as a condition. */
type $Placeholder<T> = (Pending<T> & zhit.Promising) | (Pending<T> & zhit.Unpromising);

function $pending<T>(later: zhit.Later, read: $Reader<T>, place: string): $Placeholder<T> {
  let result: [T] | undefined;
  const get = (): T => ($faked.has(later) ? later.get() : (result ??= [read(later.get(), place)])[0]);
  return Object.assign(new $Later(later, get), { get }) as Pending<T>;
}

/** A type of the server, without `?`: its kind, and then its parts or its name. */
type $Type = [kind: string, ...parts: any[]];

/** The fields have the server's name, their key and their type. A plain record travels as a dict. */
type $Shape = { isPlain: boolean; fields: [name: string, key: string, type: $Type][] };

/** TypeScript has one type for several of the server's, so each placeholder remembers its own. */
const $types = new WeakMap<object, $Type>();

function $typed<T extends object>(type: $Type, placeholder: T): T {
  $types.set(placeholder, type);
  return placeholder;
}

function $nameOf([kind, ...parts]: $Type): string {
  if (typeof parts[0] === "string") return parts[0];
  return parts.length > 0 ? `${kind}<${parts.map($nameOf).join(", ")}>` : kind;
}

/** The server passes a result on as it is, so this refuses any that a direct call would have converted. */
function $checkPlaceholders(value: any, type: $Type, place: string): void {
  const [kind, ...parts] = type;
  if (value instanceof zhit.Placeholder) {
    const found = $types.get(value);
    if (!found || $fits(found, type, new Set())) return;
    throw new TypeError(
      `cannot pass a placeholder in ${place}: its type is ${$nameOf(found)}, and later does not convert it to ` +
        `${$nameOf(type)}; use Instance.with, or correct the types that the server declares`,
    );
  }
  if (typeof value !== "object" || value === null) return;
  if (kind === "record") {
    for (const [, key, field] of $shapes.get(parts[0])!.fields) $checkPlaceholders(value[key], field, place);
  } else if (kind === "dict") {
    for (const [key, item] of $tagOf(value) === "Map" ? value : Object.entries(value)) {
      $checkPlaceholders(key, parts[0], place);
      $checkPlaceholders(item, parts[1], place);
    }
  } else if ($isSequence(kind) && (Array.isArray(value) || $tagOf(value) === "Set")) {
    let index = 0;
    for (const item of value) $checkPlaceholders(item, parts[kind === "tuple" ? index++ : 0] ?? ["any"], place);
  }
}

function $isSequence(kind: string): boolean {
  return kind === "list" || kind === "set" || kind === "tuple";
}

/** Whether the server gets an equal value with and without `later`. `seen` ends the comparison of recursive records. */
function $fits(found: $Type, wanted: $Type, seen: Set<string>): boolean {
  const [[from, ...ours], [to, ...theirs]] = [found, wanted];
  const fits = (part: $Type, other: $Type = ["any"]) => $fits(part, other, seen);
  if (from === "any" || to === "any") return true;
  if (from === to && typeof ours[0] === "string" && ours[0] === theirs[0]) return true;
  if (from === "record" && $shapes.get(ours[0])!.isPlain) {
    const { fields } = $shapes.get(ours[0])!;
    if (to === "dict") return fits(["text"], theirs[0]) && fields.every(([, , type]) => fits(type, theirs[1]));
    const target = to === "record" ? $shapes.get(theirs[0]) : undefined;
    if (!target?.isPlain) return false;
    const pair = `${ours[0]} ${theirs[0]}`;
    if (seen.has(pair)) return true;
    seen.add(pair);
    return fields.every(([name, , type]) => target.fields.some(([other, , own]) => other === name && fits(type, own)));
  }
  if (from === "dict" && to === "dict") return fits(ours[0], theirs[0]) && fits(ours[1], theirs[1]);
  if (from === "tuple" && to === "tuple") return ours.every((part, index) => fits(part, theirs[index]));
  if ($isSequence(from) && $isSequence(to) && (from === to || $serverConverts)) {
    return ours.every((part) => theirs.every((other) => fits(part, other)));
  }
  if (from === to) return from !== "record" && from !== "flags" && (from !== "enum" || $serverConverts);
  if (!$serverConverts) return $widenings.includes(`${from} ${to}`);
  if (from === "dict" && to === "record") {
    return $shapes.get(theirs[0])!.fields.every(([, , type]) => fits(ours[1], type));
  }
  // A duration is a number of milliseconds here, but of seconds there. Flags are a number only here.
  return from !== "timedelta" && to !== "timedelta" && from !== "flags";
}

/** The pairs of different types for which Python gets an equal value either way. */
const $widenings = [
  "int64 double",
  "bool int64",
  "bool double",
  "text text|bytes",
  "bytes text|bytes",
  "text|bytes text",
  "text|bytes bytes",
];

/** The placeholders of `fakeLater`, whose arguments and results need no conversion. */
const $faked = new WeakSet<zhit.Later>();

function $fake(later: zhit.Later): zhit.Later {
  $faked.add(later);
  return later;
}

function $callFake(later: zhit.Later, method: string, ...args: object[]): zhit.Later | undefined {
  return $faked.has(later) ? $fake(later.call(method, args)) : undefined;
}

/** Accepts a class that this module does not know, because it may derive from the wanted one. */
function $mayBe(handle: zhit.Handle, wanted: string): boolean {
  return $lineages.get(handle.class.replace(/^.*[:.]/, ""))?.includes(wanted) ?? true;
}

function $checkClass(handle: zhit.Handle, wanted: string): zhit.Handle {
  if ($mayBe(handle, wanted)) return handle;
  throw new TypeError(`cannot use the handle of ${handle.class} as ${wanted}: it does not derive from that class`);
}

/** A misspelled optional argument would otherwise be ignored. */
function $checkArguments(method: string, args: object, names: string[]): void {
  if (typeof args !== "object" || args instanceof zhit.Placeholder) {
    throw new TypeError(`cannot call ${method}: its arguments have names; write an object with ${names.join(", ")}`);
  }
  for (const name in args) {
    if (names.includes(name)) continue;
    throw new TypeError(`cannot call ${method} with ${name}: its parameters are ${names.join(", ")}`);
  }
}

function $positional(method: string, names: string[], values: unknown[], rest: readonly unknown[] = []): unknown[] {
  while (rest.length === 0 && values.length > 0 && values[values.length - 1] === undefined) values.pop();
  const gap = values.indexOf(undefined);
  if (gap < 0) return [...values, ...rest.map($writeAny)];
  throw new TypeError(`cannot call ${method} without ${names[gap]}: a later argument goes by position; pass both`);
}

/** Servers do not check their results, so each reader does. */
type $Reader<T> = (value: unknown, place: string) => T;

function $mismatch(value: unknown, place: string, wanted: string): never {
  let found = value == null ? value : Object(value).constructor?.name;
  if (value instanceof zhit.Value) found = value.type;
  if (value instanceof zhit.Handle) found = `a handle of ${value.class}`;
  throw new TypeError(
    `cannot read ${place}: expected ${wanted}, but got ${found}; the method has run. ` +
      "Generate this module again, or correct the type that the server declares",
  );
}

function $readAny(value: unknown, _place: string): unknown {
  return value;
}

/** A newer server may add a result. But bytes are the output of a method that streams, and a generator has yet to run. */
function $readVoid(value: unknown, place: string): void {
  if (Buffer.isBuffer(value) || Symbol.asyncIterator in Object(value)) $mismatch(value, place, "no result");
}

/** Unpacks the common scalars of numpy. */
function $scalarOf(value: unknown): unknown {
  if (!(value instanceof zhit.Value) || value.type !== "npscalar") return value;
  const [bytes, dtype] = [value.content as Buffer, value.details["dtype"]];
  if (dtype === "<f8") return bytes.readDoubleLE();
  if (dtype === "<f4") return bytes.readFloatLE();
  if (dtype === "<i8") return bytes.readBigInt64LE();
  if (dtype === "<i4") return bytes.readInt32LE();
  return dtype === "|b1" ? bytes[0] !== 0 : value;
}

function $readBoolean(value: unknown, place: string): boolean {
  const scalar = typeof value === "boolean" ? value : $scalarOf(value);
  return typeof scalar === "boolean" ? scalar : $mismatch(value, place, "a boolean");
}

function $readNumber(value: unknown, place: string): number {
  if (typeof value === "number") return value;
  const scalar = $scalarOf(value);
  if (typeof scalar === "number" || typeof scalar === "boolean") return Number(scalar);
  const isExact = typeof scalar === "bigint" && Number.isFinite(Number(scalar)) && BigInt(Number(scalar)) === scalar;
  return isExact ? Number(scalar) : $mismatch(value, place, "a number");
}

function $readInteger(value: unknown, place: string): Integer {
  if (Number.isSafeInteger(value)) return value as number;
  const scalar = $scalarOf(value);
  if (typeof scalar === "bigint" && !Number.isSafeInteger(Number(scalar))) return scalar;
  const number = $readNumber(scalar, place);
  return Number.isSafeInteger(number) ? number : $mismatch(value, place, "an integer");
}

function $readText(value: unknown, place: string): string {
  return typeof value === "string" ? value : $mismatch(value, place, "text");
}

function $readBytes(value: unknown, place: string): zhit.Reply {
  return Buffer.isBuffer(value) ? value : $mismatch(value, place, "bytes");
}

function $readTextOrBytes(value: unknown, place: string): string | zhit.Reply {
  return typeof value === "string" || Buffer.isBuffer(value) ? value : $mismatch(value, place, "text or bytes");
}

function $contentOf(value: unknown, place: string, type: string): any {
  return value instanceof zhit.Value && value.type === type ? value.content : $mismatch(value, place, type);
}

function $readAsText(type: string): $Reader<string> {
  return (value, place) => $contentOf(value, place, type);
}

function $readDate(value: unknown, place: string): Date {
  return value instanceof Date ? value : $mismatch(value, place, "datetime");
}

function $readDateOrText(value: unknown, place: string): Date | string {
  return value instanceof Date ? value : $contentOf(value, place, "datetime");
}

function $readDuration(value: unknown, place: string): Milliseconds {
  const [days, seconds, microseconds] = $contentOf(value, place, "timedelta");
  return ((days * 86400 + seconds) * 1e6 + microseconds) / 1e3;
}

function $readNullable<T>(read: $Reader<T>): $Reader<T | null> {
  return (value, place) => (value === null ? null : read(value, place));
}

function $itemsOf(value: unknown, place: string): unknown[] {
  if (Array.isArray(value)) return value;
  const items = value instanceof zhit.Value && value.details["dtype"] === "|u1" ? value.content : value;
  const isList = items instanceof Set || ArrayBuffer.isView(items);
  return isList ? Array.from(items as Set<unknown>) : $mismatch(value, place, "a list");
}

function $readList<T>(read: $Reader<T>): $Reader<T[]> {
  return (value, place) => $itemsOf(value, place).map((item) => read(item, place));
}

/** The client returns typed arrays only after `Instance.connect`. */
function $readNumbers<T extends ArrayLike<number>>(Type: new (items: number[]) => T): $Reader<T> {
  return (value, place) => {
    if (value instanceof Type) return value;
    const items = $readList($readNumber)(value, place);
    const array = new Type(items);
    const fits = items.every((item, index) => item === array[index] || Object.is(item, array[index]));
    return fits ? array : $mismatch(value, place, `numbers that fit ${Type.name}`);
  };
}

function $readIntegers(value: unknown, place: string): BigInt64Array {
  if (value instanceof BigInt64Array) return value;
  const items = $readList($readInteger)(value, place).map((item) => BigInt(item));
  const fits = items.every((item) => item === BigInt.asIntN(64, item));
  return fits ? new BigInt64Array(items) : $mismatch(value, place, "integers of 64 bits");
}

function $readSet<T>(read: $Reader<T>): $Reader<Set<T>> {
  return (value, place) => new Set($readList(read)(value, place));
}

function $readTuple<T extends unknown[]>(...readers: { [I in keyof T]: $Reader<T[I]> }): $Reader<T> {
  return (value, place) => {
    const items = $itemsOf(value, place);
    if (items.length !== readers.length) $mismatch(value, place, `${readers.length} items`);
    return readers.map((read: $Reader<unknown>, index) => read(items[index], place)) as T;
  };
}

function $fieldsOf(value: unknown, place: string): Record<string, unknown> {
  const fields = value instanceof zhit.Value ? value.content : value;
  const isPlain = fields != null && Object.getPrototypeOf(fields) === Object.prototype;
  return isPlain ? fields : $mismatch(value, place, "an object");
}

/** The records that carry more than their declared fields, so that no copy can replace them. */
const $unique = new WeakSet<object>();

/** Yields everything that distinguishes a value from an edited one. */
function* $partsOf(value: any): Iterable<unknown> {
  const tag = $tagOf(value);
  if (ArrayBuffer.isView(value)) {
    yield* [tag, Buffer.from(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))];
  } else if (tag === "Date") yield* [tag, value.getTime()];
  else if (value instanceof zhit.Handle || value instanceof $Wrapper || value instanceof zhit.Placeholder) yield value;
  else if (["Array", "Set", "Map", "Object"].includes(tag)) {
    const items = tag === "Object" ? Object.entries(value) : [...value];
    yield* [$unique.has(value) ? value : tag, items.length];
    for (const item of items) yield* $partsOf(item);
  } else yield value;
}

/** Returns a function that tells whether the record's fields are still the same, at any depth. */
function $watch(record: any): () => boolean {
  const keys = Object.keys(record);
  const parts = () => $partsOf(keys.map((key) => record[key]));
  const before = [...parts()];
  return () => {
    let index = 0;
    for (const part of parts()) {
      const old = before[index++];
      if (!(Buffer.isBuffer(old) && Buffer.isBuffer(part) ? old.equals(part) : Object.is(old, part))) return false;
    }
    return true;
  };
}

/** Converts between a record and its wire form. It remembers what the declared fields lack, such as those of a subclass. */
class $Layout {
  readonly names: string[];
  readonly #marker: { type: string; class: string } | undefined;
  readonly #origins = new WeakMap<object, (fields: Record<string, unknown>) => unknown>();
  constructor(names: string[], marker?: { type: string; class: string }) {
    this.names = names;
    this.#marker = marker;
  }
  read<T extends object>(value: unknown, place: string, convert: (fields: Record<string, unknown>) => T): T {
    const fields = $fieldsOf(value, place);
    const record = convert(fields);
    const hasMore = Object.keys(fields).some((name) => !this.names.includes(name));
    if (this.#marker && value instanceof zhit.Value) {
      const isSpecial = value.details["class"] !== this.#marker.class || value.details["attributes"];
      if (hasMore || isSpecial) this.#remember(record, hasMore ? fields : {}, value);
    } else if (!this.#marker && hasMore) this.#remember(record, fields);
    return record;
  }
  #remember(record: object, received: Record<string, unknown>, marker?: zhit.Value): void {
    const { attributes, ...details } = marker?.details ?? {};
    // An attribute may have been computed from the fields, as by `cached_property`, so an edit makes it stale.
    const isUnchanged = attributes && $watch(record);
    $unique.add(record);
    this.#origins.set(record, (fields) => {
      const all = { ...zhit.Value.wireOf(received), ...fields };
      const kept = isUnchanged?.() && { attributes: zhit.Value.wireOf(attributes) };
      return marker ? new zhit.Value(marker.type, all, { ...details, ...kept }) : all;
    });
  }
  write(record: object, fields: Record<string, unknown>): unknown {
    const restore = this.#origins.get(record);
    if (restore) return restore(fields);
    return this.#marker ? new zhit.Value(this.#marker.type, fields, { class: this.#marker.class }) : fields;
  }
}

/** A field that may be null may also be missing, unless an unknown field suggests that it has been renamed. */
function $optionalField(fields: Record<string, unknown>, name: string, names: string[]): unknown {
  if (Object.hasOwnProperty.call(fields, name)) return fields[name];
  return Object.keys(fields).every((key) => names.includes(key)) ? null : undefined;
}

/** Converts in place, because the client remembers the order of this object's keys. */
function $readObject<T>(read: $Reader<T>): $Reader<Record<string, T>> {
  return (value, place) => {
    const fields = $fieldsOf(value, place);
    for (const key of Object.keys(fields)) fields[key] = read(fields[key], place);
    return fields as Record<string, T>;
  };
}

function $readMap<K, V>(readKey: $Reader<K>, read: $Reader<V>): $Reader<Map<K, V>> {
  return (value, place) => {
    const pairs: [unknown, unknown][] = value instanceof Map ? [...value] : Object.entries($fieldsOf(value, place));
    return new Map(pairs.map(([key, item]) => [readKey(key, place), read(item, place)]));
  };
}

function $readObjectOrMap<T>(read: $Reader<T>): $Reader<Record<string, T> | Map<unknown, T>> {
  return (value, place) => (value instanceof Map ? $readMap($readAny, read) : $readObject(read))(value, place);
}

/** Keeps the client's own generator, which the client recognises if it is passed as an upload. */
function $readGenerator<T>(read: $Reader<T>): $Reader<AsyncGenerator<T, unknown, void>> {
  return (value, place) => {
    if (!(Symbol.asyncIterator in Object(value))) $mismatch(value, place, "a generator");
    const items = value as AsyncGenerator<T, unknown, void>;
    const next = items.next.bind(items);
    items.next = async () => {
      const step = await next();
      try {
        return step.done ? step : { done: false, value: read(step.value, place) };
      } catch (error) {
        return items.throw(error);
      }
    };
    return items;
  };
}

function $readHandle<T>(Type: new (handle: zhit.Handle) => T, name: string): $Reader<T> {
  return (value, place) =>
    value instanceof zhit.Handle && $mayBe(value, name)
      ? new Type(value)
      : $mismatch(value, place, `a handle of ${name}`);
}

function $readMember<T extends string>(names: T[]): $Reader<T> {
  const known = new Set<unknown>(names);
  return (value, place) => {
    const name = value instanceof zhit.Value && value.type === "enum" ? value.content : value;
    return known.has(name) ? name : $mismatch(value, place, `one of ${names.join(", ")}`);
  };
}

function $readOrNumber<T>(read: $Reader<T>): $Reader<T | number> {
  return (value, place) => (typeof value === "number" ? value : read(value, place));
}

/** A server that does not know the option `members` lists none, and in C sends a bare number. */
function $readFlags<T extends Integer>(members: [string, bigint][], convert: (bits: Integer) => T): $Reader<T> {
  const own = new Map(members);
  return (value, place) => {
    const isMarker = value instanceof zhit.Value && value.type === "enum";
    const content = isMarker ? value.content : value;
    const items = isMarker ? value.details["members"] : undefined;
    const listed = $listedMembers(items);
    const named = typeof content === "string" && items ? $union(listed) : own.get(content);
    const bits = BigInt($readInteger(named ?? content, place));
    $checkMembers(bits, listed, own, place);
    return BigInt(convert(bits)) === bits ? convert(bits) : $mismatch(value, place, "flags of 53 bits");
  };
}

/** Reads the key `members`, in which names and numbers alternate. */
function $listedMembers(items: any[] = []): [string, bigint][] {
  const fromHex = (hex: string) => (hex.startsWith("-") ? -BigInt(`0x${hex.slice(1)}`) : BigInt(`0x${hex}`));
  const numberOf = (item: any) => (typeof item === "number" ? BigInt(item) : fromHex(item.v));
  return items.flatMap((name, index): [string, bigint][] => (index % 2 ? [] : [[name, numberOf(items[index + 1])]]));
}

function $union(members: [string, bigint][]): bigint {
  return members.reduce((all, [, bits]) => all | bits, BigInt(0));
}

/** A newer server may add members, and extend a combination such as ALL, but each known bit must keep its meaning. */
function $checkMembers(bits: bigint, listed: [string, bigint][], own: Map<string, bigint>, place: string): void {
  const meant = listed.reduce((all, [name]) => all | (own.get(name) ?? BigInt(0)), BigInt(0));
  const seen = $union([...own].filter(([, part]) => (bits & part) === part));
  const changed = listed.find(([name, theirs]) => {
    const ours = own.get(name);
    return ours === undefined ? (theirs & seen & ~meant) !== BigInt(0) : (theirs & ours) !== ours;
  });
  if (!changed) return;
  throw new TypeError(
    `cannot read ${place}: the server's flag ${changed[0]} is ${changed[1]}, which means something else in this module; ` +
      "the method has run. Generate this module again",
  );
}

/** Converts an argument to the value that the client must send. */
type $Writer = (value: any) => unknown;

/** The server replaces a placeholder with a value that needs no conversion, as `$checkPlaceholders` has ensured. */
function $write(write: $Writer, value: unknown): unknown {
  return value instanceof zhit.Placeholder ? value : write(value);
}

function $writeAny(value: unknown): unknown {
  return value instanceof $Wrapper ? value[$target] : value;
}

function $writeHandle(value: unknown): unknown {
  const target = $writeAny(value);
  if (target instanceof zhit.Handle) return target;
  throw new TypeError("cannot send this object as a handle: no call of this module has returned it");
}

function $writeOptional(write: $Writer): $Writer {
  return (value) => (value == null ? value : write(value));
}

/** Python would get a float. */
function $writeInteger(value: unknown): unknown {
  if (typeof value !== "number") return value;
  if (Number.isSafeInteger(value)) return value + 0; // Turns -0 into 0.
  throw new TypeError(
    `cannot send ${value} as an integer: it has a fraction or more than 53 bits; round it, or use a bigint`,
  );
}

/** Python would get a whole number as an int. */
function $writeFloat(value: unknown): unknown {
  return Number.isInteger(value) ? new zhit.Value("float", value) : value;
}

function $writeMarker(type: string, details: Record<string, unknown> = {}): $Writer {
  return (value) => new zhit.Value(type, value, details);
}

function $writeDateOrText(value: unknown): unknown {
  return typeof value === "string" ? new zhit.Value("datetime", value) : value;
}

function $writeDuration(value: Milliseconds): unknown {
  const microseconds = Math.round(value * 1e3) + 0; // Turns -0 into 0.
  const days = Math.floor(microseconds / 86400e6);
  const rest = microseconds - days * 86400e6;
  return new zhit.Value("timedelta", [days, Math.floor(rest / 1e6), rest % 1e6]);
}

/** Python would get bytes instead of a stream. */
function $writeStream(value: unknown): unknown {
  async function* once() {
    yield value;
  }
  return ArrayBuffer.isView(value) ? once() : value;
}

/** The client would send a Uint8Array as bytes. */
function $writeUint8s(value: unknown): unknown {
  if (!(value instanceof Uint8Array)) return value;
  return new zhit.Value("ndarray", value, { dtype: "|u1", shape: [value.length] });
}

function $writeList(write: $Writer): $Writer {
  return (items: Iterable<unknown>) => (Array.isArray(items) ? items : [...items]).map((item) => $write(write, item));
}

function $writeSet(write: $Writer): $Writer {
  return (items: Set<unknown>) => new Set([...items].map((item) => $write(write, item)));
}

function $writeTuple(...writers: $Writer[]): $Writer {
  return (items: unknown[]) => {
    const written = items.map((item, index) => $write(writers[index] ?? $writeAny, item));
    return new zhit.Value("tuple", written);
  };
}

/** Unlike `instanceof`, this also identifies objects from another context of `node:vm`, as in Jest. */
function $tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** A promise or a date has no fields, so it would arrive empty. */
function $checkFields(value: unknown): void {
  if ($tagOf(value) === "Object") return;
  throw new TypeError(`cannot send ${$tagOf(value)} as a dict or record: pass a plain object, and await any promise`);
}

function $writeDict(writeKey: $Writer, write: $Writer): $Writer {
  return (dict) => {
    if ($tagOf(dict) === "Map")
      return new Map([...dict].map(([key, item]) => [$write(writeKey, key), $write(write, item)]));
    $checkFields(dict);
    return Object.fromEntries(Object.entries(dict).map(([key, item]) => [key, $write(write, item)]));
  };
}

/** With `members`, the server refuses flags whose bits have changed. It omits a combination such as ALL, which may grow. */
function $writeFlags(members: [string, bigint][], details: Record<string, unknown> = {}): $Writer {
  return (value: Integer) => {
    const parts = members.filter(([, bits]) => bits !== BigInt(0) && (BigInt(value) & bits) === bits);
    const inside = (whole: bigint) => parts.filter(([, bits]) => bits !== whole && (whole & bits) === bits);
    const basic = parts.filter(([, bits]) => $union(inside(bits)) !== bits);
    const listed = basic.flatMap(([name, bits]) => [name, { $: "int", v: bits.toString(16) }]);
    return new zhit.Value("enum", value, { ...details, members: listed });
  };
}
