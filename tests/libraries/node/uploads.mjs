// The cases of uploads.py: uploads.mjs [PART_OF_NAME]. A scripted listener ends each call in the middle of its upload.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { PassThrough } from "node:stream";
import { buffer } from "node:stream/consumers";
import { finished } from "node:stream/promises";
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

async function overHttp2(event) {
  const server = http2.createServer();
  const visitor = http2.connect(await urlOf(server)).request({ ":method": "POST" });
  const [stream] = await once(server, event);
  return { stream, visitor };
}

// What `visitor` writes arrives in `stream`.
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
};

const destroyed = {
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
  Busy: ({ link }) => link.end(frame("X", "\0\0\0\x05".padEnd(20, "\0"))),
  Lost: ({ link }) => link.destroy(),
  AbortError: ({ controller }) => controller.abort(),
};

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
  const { stream, visitor } = await source();
  const connection = await connect();
  const controller = new AbortController();
  const outcome = way(connection, stream, { signal: controller.signal }).then(
    () => "reply",
    (error) => error.name,
  );
  visitor.write(START);
  while (!connection.received().includes(START)) await once(connection.link, "data");
  return { ...connection, stream, visitor, controller, outcome };
}

const cases = {};
for (const [wayName, way] of Object.entries(ways)) {
  for (const [sourceName, source] of Object.entries({ ...spared, ...destroyed })) {
    for (const [ending, end] of Object.entries(endings)) {
      cases[`${wayName} with ${sourceName} ends with ${ending}`] = async () => {
        const call = await stalledCall(source, way);
        end(call);
        assert.equal(await call.outcome, ending);
        if (sourceName in spared) assert.equal(call.stream.listenerCount("readable"), 0, "no read is pending");
        call.visitor.end(REST);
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

  cases[`${wayName} refuses to retry a discarded upload`] = async () => {
    const call = await stalledCall(spared["a request"], way);
    endings.Busy(call);
    await call.outcome;
    call.visitor.end(REST);
    await assert.rejects(way(await connect(), call.stream), /cannot send this upload again/);
  };

  cases[`${wayName} refuses to retry an upload that it has read to the end`] = async () => {
    const call = await stalledCall(spared["a request"], way);
    call.visitor.end("the end");
    while (!call.received().includes(`the end${frame("E", "")}`)) await once(call.link, "data");
    endings.Busy(call);
    await call.outcome;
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
