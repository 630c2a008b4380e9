/// <reference types="node" preserve="true" />
import { Buffer } from "node:buffer";
import { inspect } from "node:util";
export type HitOptions = {
    /**
     * Names the Hit in logs. It may be any text, such as the path of the page.
     */
    label?: string | undefined;
    /**
     * The pool, if the listener has no `--pool`.
     */
    pool?: string | undefined;
    /**
     * Keeps the Hit for so long after this page.
     */
    ttl?: number | string | undefined;
    /**
     * Continues the Hit with this key.
     */
    hit?: string | undefined;
    /**
     * How long to wait for a slot. Then the request throws `Busy`.
     */
    wait?: number | string | undefined;
    /**
     * How long a request may run. Then it throws `Failed`.
     */
    timeout?: number | string | undefined;
    /**
     * The trace's ID as 32 hex digits, for the access log and crash reports. Or a
     * whole W3C `traceparent`, which also becomes the parent of a Python class's spans.
     */
    trace?: string | undefined;
    /**
     * How long a call may take, even if the listener's host is dead. Then it
     * throws `Lost`.
     */
    deadline?: number | undefined;
    /**
     * For tls://: a PEM file with this client's certificate chain and key.
     */
    certificate?: string | undefined;
    /**
     * For tls://: a PEM file with the CAs that sign the certificates of listeners.
     */
    ca?: string | undefined;
    /**
     * Whether later Hits may reuse a TCP or TLS connection. By default,
     * they do unless a proxy is in between.
     */
    keepConnection?: boolean | undefined;
};
export type AskOptions = {
    /**
     * Cancels the request. The call throws `signal.reason` at once, and the
     * Hit goes on. But if the request still has pieces to send, the Hit ends.
     */
    signal?: AbortSignal | undefined;
    /**
     * Gets the server's reports of progress.
     */
    onProgress?: ((progress: Progress) => void) | undefined;
};
export type CallOptions = AskOptions & NamesOption & {
    into?: import("node:stream").Writable;
};
export type NamesOption = {
    /**
     * The positional parameters as you know them. If one has moved, the
     * call fails.
     */
    names?: readonly string[] | undefined;
    /**
     * Whether flags arrive as a `Value` whose `details.members` lists the names and
     * numbers of the members that are set.
     */
    members?: boolean | undefined;
    /**
     * Whether the result's objects remember their reply, which `Value.wireOf` needs.
     */
    wire?: boolean | undefined;
};
export type Progress = {
    done: number;
    /**
     * 0 if the server does not know it.
     */
    total: number;
    text: string;
};
export type Bytes = string | ArrayBufferView | ArrayBufferLike | readonly number[];
export type Pieces = Iterable<Bytes> | AsyncIterable<Bytes>;
export type WebRequest = {
    body: unknown;
    bodyUsed: boolean;
    signal: AbortSignal;
};
export type WebBody = WebRequest | {
    size: number;
    stream(): unknown;
} | {
    getReader(): unknown;
};
export type Reply = Buffer & {
    readonly buffer: any;
};
export type NamedArguments = Record<string, unknown> | (object & {
    [Symbol.iterator]?: never;
});
/**
 * A duration is a number of milliseconds, or text with a unit, such as "2s".
 *
 * @typedef {object} HitOptions
 * @property {string | undefined} [label] Names the Hit in logs. It may be any text, such as the path of the page.
 * @property {string | undefined} [pool] The pool, if the listener has no `--pool`.
 * @property {number | string | undefined} [ttl] Keeps the Hit for so long after this page.
 * @property {string | undefined} [hit] Continues the Hit with this key.
 * @property {number | string | undefined} [wait] How long to wait for a slot. Then the request throws `Busy`.
 * @property {number | string | undefined} [timeout] How long a request may run. Then it throws `Failed`.
 * @property {string | undefined} [trace] The trace's ID as 32 hex digits, for the access log and crash reports. Or a
 *   whole W3C `traceparent`, which also becomes the parent of a Python class's spans.
 * @property {number | undefined} [deadline] How long a call may take, even if the listener's host is dead. Then it
 *   throws `Lost`.
 * @property {string | undefined} [certificate] For tls://: a PEM file with this client's certificate chain and key.
 * @property {string | undefined} [ca] For tls://: a PEM file with the CAs that sign the certificates of listeners.
 * @property {boolean | undefined} [keepConnection] Whether later Hits may reuse a TCP or TLS connection. By default,
 *   they do unless a proxy is in between.
 */
/**
 * @typedef {object} AskOptions
 * @property {AbortSignal | undefined} [signal] Cancels the request. The call throws `signal.reason` at once, and the
 *   Hit goes on. But if the request still has pieces to send, the Hit ends.
 * @property {((progress: Progress) => void) | undefined} [onProgress] Gets the server's reports of progress.
 */
/**
 * `into` gets the pieces that the method sends, and stays open. After an error, its bytes are invalid.
 *
 * @typedef {AskOptions & NamesOption & { into?: import("node:stream").Writable }} CallOptions
 */
/**
 * @typedef {object} NamesOption
 * @property {readonly string[] | undefined} [names] The positional parameters as you know them. If one has moved, the
 *   call fails.
 * @property {boolean | undefined} [members] Whether flags arrive as a `Value` whose `details.members` lists the names and
 *   numbers of the members that are set.
 * @property {boolean | undefined} [wire] Whether the result's objects remember their reply, which `Value.wireOf` needs.
 */
/**
 * @typedef {object} Progress
 * @property {number} done
 * @property {number} total 0 if the server does not know it.
 * @property {string} text
 */
/** @typedef {string | ArrayBufferView | ArrayBufferLike | readonly number[]} Bytes Text is sent as UTF-8. */
/** @typedef {Iterable<Bytes> | AsyncIterable<Bytes>} Pieces Such as a generator or a readable stream, but no array. */
/** @typedef {{ body: unknown, bodyUsed: boolean, signal: AbortSignal }} WebRequest A `Request`, as in Hono or Bun. */
/**
 * A `Request`, a `Blob` or `File`, or a `ReadableStream`.
 *
 * @typedef {WebRequest | { size: number, stream(): unknown } | { getReader(): unknown }} WebBody
 */
/** @typedef {Buffer & { readonly buffer: any }} Reply Any `Buffer`. The loose member lets `new Response` accept it. */
/** @typedef {Record<string, unknown> | (object & { [Symbol.iterator]?: never })} NamedArguments A plain object. */
/** The base of the three errors of a Hit. */
export declare class HitError extends Error {
    code: number;
    /** The same as `message`. */
    reason: string;
    /**
     * @param {number} code
     * @param {string} reason
     */
    constructor(code: number, reason: string);
}
/** This request has failed. The Hit goes on. With the code 124, the request took too long. */
export declare class Failed extends HitError {
    name: string;
}
/** No slot was free in time. Nothing ran, so you may send the request again on a new Hit. */
export declare class Busy extends HitError {
    name: string;
    /**
     * @param {string} reason
     * @param {number} [code]
     */
    constructor(reason: string, code?: number);
}
/** The Hit has ended. You may send the requests after `mayHaveRun` again on a new Hit. */
export declare class Lost extends HitError {
    /** Requests up to this number have a reply. The first request has the number 1. */
    answered: number;
    /** Requests up to this number ran, or may have run. */
    mayHaveRun: number;
    name: string;
    /**
     * @param {string} reason
     * @param {number} [answered]
     * @param {number} [mayHaveRun]
     * @param {number} [code]
     */
    constructor(reason: string, answered?: number, mayHaveRun?: number, code?: number);
}
/**
 * A connection to one thread of a worker. All requests run on this thread until you close the Hit.
 * Several calls at once run in turn, in the order of the calls.
 */
export declare class Hit {
    #private;
    /**
     * With `ttl`, this key lets a later web request continue the Hit: `{ hit: key }`.
     * @type {string | undefined}
     */
    key: string | undefined;
    /**
     * Begins to connect. If no address answers, the first request throws the error of the socket.
     *
     * @param {string} addresses The path of a socket, tcp://HOST:PORT or tls://HOST:PORT, or several with commas between
     *   them. If one is unreachable or busy, the client tries another one.
     * @param {HitOptions | null} [options]
     */
    constructor(addresses: string, options?: HitOptions | null);
    /**
     * Opens a Hit, passes it to `work`, and closes it. An exception of `work` passes unchanged.
     *
     * @template T
     * @param {string} addresses
     * @param {HitOptions} options
     * @param {(hit: Hit) => T | Promise<T>} work
     * @returns {Promise<T>} The result of `work`.
     */
    static with<T>(addresses: string, options: HitOptions, work: (hit: Hit) => T | Promise<T>): Promise<T>;
    /**
     * Sends a request, and returns the reply.
     *
     * @param {Bytes | Pieces | WebBody} request
     * @param {AskOptions} [options]
     * @returns {Promise<Reply>}
     * @throws {Failed | Busy | Lost}
     */
    ask(request: Bytes | Pieces | WebBody, options?: AskOptions): Promise<Reply>;
    /**
     * Sends a request, and yields the reply in pieces. So neither must fit into the memory.
     *
     * The request starts when you ask for the first piece, and other calls wait until you have read the last one. If you
     * stop before, the Hit ends. After an error, the pieces so far are invalid.
     *
     * @param {Bytes | Pieces | WebBody} request
     * @param {AskOptions} [options]
     * @returns {AsyncGenerator<Buffer, void, void>}
     * @throws {Failed | Busy | Lost}
     */
    stream(request: Bytes | Pieces | WebBody, options?: AskOptions): AsyncGenerator<Buffer, void, void>;
    /**
     * Ends the Hit, unless it has a `ttl`. Calls that have not ended throw `Lost`. If a program serves only this Hit, it
     * waits for the program's exit, unless the last request failed. A second call waits for the first, and never rejects.
     *
     * @returns {Promise<void>}
     * @throws {Failed | Lost} If the program failed at its exit, or may have.
     */
    close(): Promise<void>;
    /** Closes the Hit at the end of a block with `await using`. */
    [Symbol.asyncDispose](): Promise<void>;
}
/** The Python class has raised an exception, or the method of a C server has failed. The instance goes on. */
export declare class Raised extends Failed {
    /** The name of the exception's class, such as "KeyError". */
    type: string;
    /** The class and its bases, nearest first, such as "builtins:KeyError". */
    classes: string[];
    traceback: string;
    args: any[];
    attributes: Record<string, any>;
    /** The members of an exception group. */
    errors: Raised[];
    name: string;
    /**
     * @param {string} message
     * @param {string[]} classes
     * @param {{ traceback?: string, args?: any[], attributes?: Record<string, any>, errors?: Raised[] }} [more]
     */
    constructor(message: string, classes: string[], { traceback, args, attributes, errors }?: {
        traceback?: string;
        args?: any[];
        attributes?: Record<string, any>;
        errors?: Raised[];
    });
    /**
     * Returns whether Python's `except` with this class would catch it.
     *
     * @param {string} name Such as "LookupError" or "builtins:LookupError".
     */
    is(name: string): boolean;
}
/** A Python value for which JavaScript has no type, such as `new Value("decimal", "1.50")`. docs/calls.md lists them. */
export declare class Value {
    type: string;
    content: any;
    details: Record<string, any>;
    /**
     * @param {string} type
     * @param {any} content
     * @param {Record<string, any>} [details] The other keys of its marker, such as `class`.
     */
    constructor(type: string, content: any, details?: Record<string, any>);
    /**
     * Returns an object's fields in a form that the server will receive unchanged: a whole float, a tuple or a datetime is
     * a `Value`. Generated code sends a subclass's fields back like this.
     *
     * @param {Record<string, unknown>} fields A plain object in the result of a call with the option `wire`, such as a
     *   record's `content`. Any other object is returned as it is.
     * @returns {Record<string, unknown>}
     */
    static wireOf(fields: Record<string, unknown>): Record<string, unknown>;
}
/**
 * This page's instance of a Python class, or its part of a C server with methods.
 *
 *     await using doc = await Instance.open("pdf.sock", [data]);
 *     const png = await doc.call("render", [], { page: 3 });
 */
export declare class Instance {
    #private;
    /**
     * @private
     * @param {Hit} hit
     */
    private constructor();
    /**
     * Creates the instance. If that fails, closes the Hit. If the Hit resumes a session, pass no arguments: it gets the
     * instance that the session already has. A class that has `__exit__` but no `close` needs `with` instead, except on a
     * Hit with `ttl`.
     *
     * @param {Hit | string} hit A new Hit, or the addresses for one.
     * @param {readonly unknown[]} [args] The positional arguments of the class.
     * @param {NamedArguments} [kwargs] Its named arguments.
     * @param {AskOptions} [options]
     * @returns {Promise<Instance>}
     * @throws {Raised | Failed | Busy | Lost}
     */
    static open(hit: Hit | string, args?: readonly unknown[], kwargs?: NamedArguments, options?: AskOptions): Promise<Instance>;
    /**
     * Creates the instance, passes it to `work`, and closes it, like Python's `with`. If the class has `__exit__`, a normal
     * end commits or throws. An exception rolls back, and passes unchanged. It resumes a session as `open` does, but
     * refuses a class with `__exit__` if the Hit has a `ttl`.
     *
     * @template T
     * @param {Hit | string} hit A new Hit, or the addresses for one.
     * @param {readonly unknown[]} args The positional arguments of the class.
     * @param {NamedArguments} kwargs Its named arguments.
     * @param {(instance: Instance) => T | Promise<T>} work
     * @param {AskOptions} [options] For creating the instance.
     * @returns {Promise<T>} The result of `work`.
     * @throws {Raised | Failed | Busy | Lost}
     */
    static with<T>(hit: Hit | string, args: readonly unknown[], kwargs: NamedArguments, work: (instance: Instance) => T | Promise<T>, options?: AskOptions): Promise<T>;
    /**
     * Like `with`, but sends all calls of `work` in one request once it has returned. If it throws, nothing is sent. The
     * server stops at the first error, and commits only if there is none. Arrays of numbers arrive as after `connect`.
     *
     *     const total = await Instance.later("shop.sock", [], {}, (shop) => shop.call("cart").call("put", ["tea", 4]));
     *     console.log(total.get());
     *
     * @template T
     * @param {Hit | string} hit A new Hit without a session, or the addresses for one.
     * @param {readonly unknown[]} args The positional arguments of the class.
     * @param {NamedArguments} kwargs Its named arguments.
     * @param {(instance: Later) => T | Promise<T>} work
     * @param {Pick<AskOptions, "signal">} [options]
     * @returns {Promise<T>} The result of `work`.
     * @throws {Raised | Failed | Busy | Lost}
     */
    static later<T>(hit: Hit | string, args: readonly unknown[], kwargs: NamedArguments, work: (instance: Later) => T | Promise<T>, options?: Pick<AskOptions, "signal">): Promise<T>;
    /**
     * Like `open` without arguments, but arrays of numbers arrive as typed arrays. Use this for a C server.
     *
     * @param {Hit | string} hit A new Hit, or the addresses for one.
     * @param {AskOptions} [options]
     * @returns {Promise<Instance>}
     * @throws {Raised | Failed | Busy | Lost}
     */
    static connect(hit: Hit | string, options?: AskOptions): Promise<Instance>;
    /**
     * Calls a public method, and returns its result. One argument may be a readable stream, an async generator of bytes,
     * a `Request` or a `Blob`.
     *
     * @template [T=any]
     * @param {string} method
     * @param {readonly unknown[]} [args]
     * @param {NamedArguments} [kwargs]
     * @param {CallOptions} [options]
     * @returns {Promise<T>}
     * @throws {Raised | Failed | Lost}
     */
    call<T = any>(method: string, args?: readonly unknown[], kwargs?: NamedArguments, options?: CallOptions): Promise<T>;
    /**
     * Returns the signature of each method, as text for people.
     *
     * @returns {Promise<string[]>}
     * @throws {Raised | Failed | Lost}
     */
    signatures(): Promise<string[]>;
    /**
     * Returns the handle that `save` has turned into this text, earlier in the same session.
     *
     * @param {string} text
     * @returns {Handle}
     */
    restore(text: string): Handle;
    /**
     * Waits for the method `close` of the class, if it has one, and closes the Hit. If a C server has returned a handle, it
     * waits for the destructors, except after a timeout, an abort or an error that ended the Hit. It never commits: see
     * `with`. With `ttl`, the instance and its handles stay open for the next web request.
     *
     * @returns {Promise<void>}
     * @throws {Raised | Failed | Lost}
     */
    close(): Promise<void>;
    /** Closes the instance at the end of a block with `await using`. */
    [Symbol.asyncDispose](): Promise<void>;
}
/** An object that stays in the server until you release it or close the instance. Calls and `restore` return handles. */
export declare class Handle {
    /** The Python class, as "module:Name", or the type of a C server, as "native:Name". */
    class: string;
    /**
     * Like `call` of an instance.
     *
     * @template [T=any]
     * @param {string} method
     * @param {readonly unknown[]} [args]
     * @param {NamedArguments} [kwargs]
     * @param {CallOptions} [options]
     * @returns {Promise<T>}
     * @throws {Raised | Failed | Lost}
     */
    call<T = any>(method: string, args?: readonly unknown[], kwargs?: NamedArguments, options?: CallOptions): Promise<T>;
    /**
     * Returns text that a later web request of this session can pass to `restore`. It does not reveal the session's key.
     *
     * @returns {string}
     */
    save(): string;
    /** Lets the server drop the object at the next call. */
    release(): void;
    /** Releases the handle at the end of a block with `using`. */
    [Symbol.dispose](): void;
}
/**
 * The base of `Later` and of the placeholders in generated code. Within its block, turning one into text, a number or JSON
 * makes the block fail. Afterwards, that converts its result.
 */
export declare class Placeholder {
    /**
     * @param {Later} [later] The placeholder that this one wraps.
     * @param {() => unknown} [get] Returns the result, if it differs from that of `later`.
     */
    constructor(later?: Later, get?: () => unknown);
    /** `await` looks for this method, which lets the block notice it. */
    get then(): undefined;
    /** @param {string} [key] */
    toJSON(key?: string): any;
    toString(): string;
    /** @param {string} hint */
    [Symbol.toPrimitive](hint: string): any;
    [inspect.custom](): string;
}
export type Promising = {
    then: (onValue: (value: never) => void, uncallable: never) => void;
};
export type Unpromising = {
    readonly [key: `then${string}`]: Promising["then"];
};
/**
 * TypeScript rejects a condition that tests a promise, so a call's placeholder poses as one: its type is a union whose parts
 * both seem to have `then`. Only `Promising` requires it, so the other part stays assignable, and is what `await` gives.
 *
 * @typedef {{ then: (onValue: (value: never) => void, uncallable: never) => void }} Promising
 */
/** @typedef {{ readonly [key: `then${string}`]: Promising["then"] }} Unpromising */
declare const UnpromisingPlaceholder: new () => Unpromising;
/**
 * Stands for the instance of `Instance.later`, or for the result of a call in its block. Within the block, you can pass a
 * result as an argument, and call it if it will be a handle.
 *
 * @template [T=any]
 */
export declare class Later<T = any> extends UnpromisingPlaceholder {
    /**
     * Like `Instance.later`, but without a server: `call(name, args)` stands for `await fake[name](...args)`. Generated
     * code offers this as `fakeLater`.
     *
     * @template T
     * @param {object} fake
     * @param {(instance: Later) => T | Promise<T>} work
     * @returns {Promise<T>} The result of `work`.
     */
    static fake<T>(fake: object, work: (instance: Later) => T | Promise<T>): Promise<T>;
    /**
     * Copies the arguments, and adds the call to the block.
     *
     * @template [R=any]
     * @param {string} method
     * @param {readonly unknown[]} [args]
     * @param {NamedArguments} [kwargs]
     * @param {NamesOption} [options]
     * @returns {Later<R> | (Later<R> & Promising)}
     */
    call<R = any>(method: string, args?: readonly unknown[], kwargs?: NamedArguments, options?: NamesOption): Later<R> | (Later<R> & Promising);
    /**
     * Returns the result once `Instance.later` has ended. Without one, it throws an Error whose `cause` is the reason.
     *
     * @returns {T}
     */
    get(): T;
}
export {};
