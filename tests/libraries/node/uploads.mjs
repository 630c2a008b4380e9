// The scenarios of test_uploads.py: uploads.mjs [PART_OF_NAME]. A scripted listener ends each call in the middle of its upload.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { PassThrough, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { finished } from "node:stream/promises";
import { setImmediate } from "node:timers/promises";
import { Hit, Instance } from "../../../libraries/node/zhit.mjs";

const ADDRESS = "listener.sock";
const START = "the start of the upload";
const REST = Buffer.alloc(1 << 20); // More than a stream buffers, so it ends only if somebody reads it.
const REPLY = frame("E", '{"value":null}\n');
const listener = net.createServer().listen(ADDRESS);

function frame(type, text) {
  return Buffer.from(`${type}\0\0\0${String.fromCharCode(text.length)}${text}`);
}

async function urlOf(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function overHttp2(event, headers = {}) {
  const server = http2.createServer();
  const browser = http2.connect(await urlOf(server));
  const visitor = browser.request({ ":method": "POST", ...headers });
  const [stream] = await once(server, event);
  return { stream, visitor, browser };
}

function post(body, signal) {
  return new Request("http://shop/", { method: "POST", body, duplex: "half", signal });
}

// What `visitor` writes arrives in `stream`. The call gets `body`, or else `stream`.
const spared = {
  async "a request"() {
    const server = http.createServer();
    const visitor = http.request(await urlOf(server), { method: "POST" });
    visitor.flushHeaders();
    const [stream] = await once(server, "request");
    return { stream, visitor };
  },
  "an HTTP/2 request": () => overHttp2("request"),
  "an HTTP/2 stream": () => overHttp2("stream"),
  "a file like busboy's"() {
    const stream = Object.assign(new PassThrough(), { truncated: false });
    return { stream, visitor: stream };
  },
  async "a Request"() {
    const { stream, visitor } = await spared["a request"]();
    return { stream, visitor, body: post(stream) };
  },
};

const destroyed = {
  "a web stream"() {
    const stream = new PassThrough();
    return { stream, visitor: stream, body: Readable.toWeb(stream) };
  },
  async "a response"() {
    const server = http.createServer();
    const request = http.get(await urlOf(server));
    const [, visitor] = await once(server, "request");
    visitor.flushHeaders();
    const [stream] = await once(request, "response");
    return { stream, visitor };
  },
  "a plain stream"() {
    const stream = new PassThrough();
    return { stream, visitor: stream };
  },
};

const ways = {
  ask: ({ hit }, stream, options) => hit.ask(stream, options),
  stream: ({ hit }, stream, options) => buffer(hit.stream(stream, options)),
  call: ({ instance }, stream, options) => instance.call("check", [stream], {}, options),
};

const endings = {
  reply: ({ link }) => link.write(REPLY),
  Failed: ({ link }) => link.write(frame("F", "\0\0\0\x01")),
  Lost: ({ link }) => link.destroy(),
  AbortError: ({ controller }) => controller.abort(),
};

/** Ends a call as a busy listener does. Because the upload has begun, its caller gets `Lost`. */
async function refuse({ link, outcome }) {
  link.end(frame("X", "\0\0\0\x05".padEnd(20, "\0")));
  assert.equal(await outcome, "Lost");
}

async function connect() {
  const hit = new Hit(ADDRESS);
  const [link] = await once(listener, "connection");
  const chunks = [];
  link.on("data", (bytes) => chunks.push(bytes)).once("data", () => link.write(REPLY));
  const instance = await Instance.open(hit);
  return { hit, instance, link, received: () => Buffer.concat(chunks) };
}

/** Returns a call that waits for the second piece of its upload. */
async function stalledCall(source, way) {
  const { stream, visitor, browser, body = stream } = await source();
  const connection = await connect();
  const controller = new AbortController();
  const reply = way(connection, body, { signal: controller.signal });
  const outcome = reply.then(
    () => "reply",
    (error) => error.name,
  );
  visitor.write(START);
  while (!connection.received().includes(START)) await once(connection.link, "data");
  return { ...connection, stream, visitor, browser, body, controller, reply, outcome };
}

/** Sends status 202 while the upload is still running. */
async function answerEarly({ stream, visitor }) {
  (stream.stream ?? stream).respond({ ":status": 202 }, { endStream: true });
  await once(visitor.resume(), "end");
}

/** Answers as soon as the request is complete. Returns what the listener got after the line of a call. */
async function sentBy(way, body) {
  const connection = await connect();
  const start = connection.received().length;
  const pieces = [];
  let offset = start;
  connection.link.on("data", () => {
    const bytes = connection.received();
    while (offset + 5 <= bytes.length && offset + 5 + bytes.readUInt32BE(offset + 1) <= bytes.length) {
      if (bytes[offset] === "E".charCodeAt(0)) endings.reply(connection);
      pieces.push(bytes.subarray(offset + 5, (offset += 5 + bytes.readUInt32BE(offset + 1))));
    }
  });
  await way(connection, body);
  await connection.hit.close();
  return String(Buffer.concat(pieces)).replace(/^.*\n/, "");
}

/** Asserts that the call fails, and that the listener never gets the end of the request. */
async function assertIncomplete({ link, received, outcome }, name) {
  link.on("data", () => String(received()).endsWith(frame("E", "")) && link.write(REPLY));
  const closed = once(link, "close");
  assert.equal(await outcome, name);
  await closed;
  assert.ok(String(received()).endsWith(START));
}

async function assertComplete({ link, received, outcome }) {
  link.on("data", () => String(received()).endsWith(frame("E", "")) && link.write(REPLY));
  assert.equal(await outcome, "reply");
}

const webBodies = {
  "a Request": (text) => post(text),
  "a Blob": (text) => new Blob([text]),
  "a File": (text) => new File([text], "upload"),
  "a web stream": (text) => new Blob([text]).stream(),
};

const cases = {};
for (const [wayName, way] of Object.entries(ways)) {
  for (const [sourceName, source] of Object.entries({ ...spared, ...destroyed })) {
    for (const [ending, end] of Object.entries(endings)) {
      cases[`${wayName} with ${sourceName} ends with ${ending}`] = async () => {
        const call = await stalledCall(source, way);
        end(call);
        assert.equal(await call.outcome, ending);
        if (sourceName in spared && call.body === call.stream) {
          assert.equal(call.stream.listenerCount("readable"), 0, "no read is pending");
        }
        // A web stream would queue the end before it is cancelled.
        if (sourceName === "a web stream") call.visitor.write(REST);
        else call.visitor.end(REST);
        const drained = finished(call.stream, { writable: false });
        await (sourceName in spared ? drained : assert.rejects(drained));
        await call.hit.close();
      };
    }
  }

  cases[`${wayName} sends a whole upload`] = async () => {
    const { visitor, link, received, outcome } = await stalledCall(spared["a request"], way);
    visitor.end("the end");
    while (!received().includes(`the end${frame("E", "")}`)) await once(link, "data");
    link.write(REPLY);
    assert.equal(await outcome, "reply");
  };

  cases[`${wayName} does not complete the upload of a visitor who leaves`] = async () => {
    const { visitor, link, received, outcome } = await stalledCall(spared["a request"], way);
    await Promise.all([once(visitor.destroy(), "error"), once(link, "close")]);
    assert.equal(await outcome, "Error");
    assert.ok(String(received()).endsWith(START));
  };

  for (const sourceName of ["an HTTP/2 request", "an HTTP/2 stream"]) {
    cases[`${wayName} does not complete ${sourceName} that was aborted`] = async () => {
      const call = await stalledCall(spared[sourceName], way);
      call.browser.destroy();
      await assertIncomplete(call, "Error");
    };

    cases[`${wayName} does not complete ${sourceName} that was aborted after the response`] = async () => {
      const call = await stalledCall(spared[sourceName], way);
      await answerEarly(call);
      call.browser.destroy();
      await assertIncomplete(call, "Error");
    };

    cases[`${wayName} completes ${sourceName} that ends after the response`] = async () => {
      const call = await stalledCall(spared[sourceName], way);
      await answerEarly(call);
      call.visitor.end();
      await assertComplete(call);
    };

    cases[`${wayName} completes ${sourceName} that is reset right after its end`] = async () => {
      const call = await stalledCall(spared[sourceName], way);
      call.stream.once("end", () => (call.stream.stream ?? call.stream).close(http2.constants.NGHTTP2_CANCEL));
      call.visitor.end();
      await assertComplete(call);
    };

    cases[`${wayName} refuses ${sourceName} that was aborted before the call`] = async () => {
      const { stream, browser } = await spared[sourceName]();
      browser.destroy();
      await once(stream.resume(), "close");
      await assert.rejects(sentBy(way, stream), { code: "ECONNRESET" });
    };
  }

  cases[`${wayName} does not complete an HTTP/2 request that ends short of its length`] = async () => {
    const call = await stalledCall(() => overHttp2("request", { "content-length": REST.length }), way);
    await answerEarly(call);
    call.visitor.destroy(); // Resets the stream without an error code.
    await assertIncomplete(call, "Error");
  };

  cases[`${wayName} sends a whole HTTP/2 request whose visitor has left`] = async () => {
    const { stream, visitor, browser } = await overHttp2("request", { "content-length": START.length });
    stream.read(0); // Node keeps the bytes only once reading has begun.
    visitor.end(START);
    await once(stream.stream, "end");
    browser.destroy();
    await once(stream, "close");
    assert.equal(await sentBy(way, stream), START);
  };

  cases[`${wayName} sends an HTTP/2 request without a body whose visitor has left`] = async () => {
    const { stream, browser } = await overHttp2("request", { ":method": "GET" });
    browser.destroy();
    await once(stream, "close");
    assert.equal(await sentBy(way, stream), "");
  };

  for (const [ending, end] of Object.entries(endings)) {
    /** Ends a call while it waits for the first piece. */
    const endUnread = async (bodyOf) => {
      let source, pull;
      const isWaiting = new Promise((resolve) => (pull = resolve));
      const reasons = [];
      const cancel = (reason) => reasons.push(reason);
      const stream = new ReadableStream({ start: (given) => (source = given), pull, cancel }, { highWaterMark: 0 });
      const call = { ...(await connect()), controller: new AbortController() };
      const outcome = way(call, bodyOf(stream), { signal: call.controller.signal }).catch(() => {});
      await isWaiting;
      end(call);
      await outcome;
      await call.hit.close();
      return { source, reasons };
    };

    cases[`${wayName} cancels a web stream that was still unread at ${ending} once it produces a piece`] = async () => {
      const { source, reasons } = await endUnread((stream) => stream);
      source.enqueue(Buffer.from(START));
      await setImmediate();
      assert.equal(reasons.length, 1);
    };

    cases[`${wayName} leaves time to respond before it cancels a web stream at ${ending}`] = async () => {
      const call = await stalledCall(destroyed["a web stream"], way);
      end(call);
      await call.outcome;
      await call.hit.close();
      await setImmediate();
      assert.equal(call.stream.destroyed, false);
    };

    cases[`${wayName} discards a Request that was still unread at ${ending}`] = async () => {
      const { source } = await endUnread(post);
      for (const piece of [REST, REST]) source.enqueue(piece);
      while (source.desiredSize < 0) await setImmediate();
    };
  }

  cases[`${wayName} does not complete a truncated file`] = async () => {
    const call = await stalledCall(spared["a file like busboy's"], way);
    Object.assign(call.stream, { truncated: true }).end();
    await assertIncomplete(call, "Error");
    await assert.rejects(call.reply, { statusCode: 413 });
  };

  cases[`${wayName} sends a truncated file through the caller's own stream`] = async () => {
    const file = Object.assign(Readable.from([START]), { truncated: true });
    assert.equal(await sentBy(way, file.pipe(new PassThrough())), START);
  };

  cases[`${wayName} does not complete a Request that was aborted`] = async () => {
    const visitor = new PassThrough();
    const controller = new AbortController();
    const call = await stalledCall(() => ({ visitor, body: post(visitor, controller.signal) }), way);
    controller.abort();
    visitor.end();
    await assertIncomplete(call, "AbortError");
  };

  for (const [bodyName, bodyOf] of Object.entries(webBodies)) {
    cases[`${wayName} sends ${bodyName} after a connection has failed`] = async () => {
      const body = bodyOf(START);
      const closed = await connect();
      await closed.hit.close();
      await assert.rejects(way(closed, body), { name: "Lost" });
      await assert.rejects(new Hit("missing.sock").ask(body), { code: "ENOENT" });
      assert.equal(await sentBy(way, body), START);
    };
  }

  cases[`${wayName} sends a Request without a body`] = async () => {
    assert.equal(await sentBy(way, new Request("http://shop/")), "");
  };

  cases[`${wayName} refuses a Request that was partly read`] = async () => {
    const request = post(START);
    const reader = request.body.getReader();
    await reader.read();
    reader.releaseLock();
    await assert.rejects(sentBy(way, request), /its body was already read/);
  };

  cases[`${wayName} iterates over a web stream that has its own iteration`] = async () => {
    const stream = new Blob([START]).stream();
    stream[Symbol.asyncIterator] = async function* () {
      yield "filtered";
    };
    assert.equal(await sentBy(way, stream), "filtered");
  };

  for (const source of [spared["a request"], spared["a Request"], destroyed["a web stream"]]) {
    cases[`${wayName} refuses to retry ${source.name} that it has discarded`] = async () => {
      const call = await stalledCall(source, way);
      await refuse(call);
      call.visitor.end(REST);
      await assert.rejects(sentBy(way, call.body), /cannot send this upload again/);
    };
  }

  cases[`${wayName} refuses to retry an upload that it has read to the end`] = async () => {
    const call = await stalledCall(spared["a request"], way);
    call.visitor.end("the end");
    while (!call.received().includes(`the end${frame("E", "")}`)) await once(call.link, "data");
    await refuse(call);
    const retry = await connect();
    retry.link.once("data", () => endings.reply(retry));
    await assert.rejects(way(retry, call.stream), /cannot send this upload again/);
  };
}

cases["an upload stays whole if no address answers"] = async () => {
  const { stream, visitor } = await spared["a request"]();
  visitor.end(START);
  await assert.rejects(new Hit("missing.sock").ask(stream), { code: "ENOENT" });
  assert.equal(String(await buffer(stream)), START);
};

for (const [name, run] of Object.entries(cases)) {
  if (!name.includes(process.argv[2] ?? "")) continue;
  console.error(name);
  await run();
}
listener.close();
console.log("passed");
process.exit(); // The web servers are still listening.
