// A client of zhit. `zhit client --wait 5s --listen tcl.sock` creates the socket. Then:
//     const hit = new Hit("tcl.sock", { label: path }); try { await hit.ask("set x 20"); } finally { hit.socket.destroy(); }
// To reach listeners on other machines, name all of them. If one is unreachable or busy, the client tries the next one:
//     new Hit("tls://alpha:7000,tls://beta:7000", { certificate: "web1.pem", ca: "ca.pem" }); // web1.pem has the certificate and its key
// On the command line: node zhit.mjs ADDRESSES REQUEST..., for tls:// with the paths of both files in $ZHIT_CERTIFICATE and $ZHIT_CA.
import fs from "node:fs"; import net from "node:net"; import tls from "node:tls";
const CONNECT_MS = 3000; // After that, the client tries the next address.
/** This request has failed. The Hit goes on. */
export class Failed extends Error { constructor(code, reason) { super(reason); this.code = code; } }
/** No slot was free in time. Nothing ran, so you may send the request again on a new Hit. */
export class Busy extends Error {}
/** The Hit has ended. Requests up to number `answered` have a reply. Requests up to `may_have_run` ran, or may have run. You may
    send later ones again on a new Hit. The first request has the number 1. */
export class Lost extends Error {
  constructor(reason, answered = 0, may_have_run = 0) { super(reason); Object.assign(this, { answered, may_have_run }); }
}

// Yields the type and the payload of each frame. If the connection ends, the frames end, and ask() throws Lost.
async function* frames(socket, buffer = Buffer.alloc(0), end = 0) {
  try { for await (const bytes of socket)
    for (buffer = Buffer.concat([buffer, bytes]); buffer.length >= 5 && buffer.length >= (end = 5 + buffer.readUInt32BE(1)); buffer = buffer.subarray(end))
      yield [String.fromCharCode(buffer[0]), buffer.subarray(5, end)]; } catch { }
}
function bytesOf(body) { // Buffer.from() alone would turn each item of an array into one byte.
  if (ArrayBuffer.isView(body)) return Buffer.from(body.buffer, body.byteOffset, body.byteLength);
  if (Array.isArray(body) && body.some(item => !Number.isInteger(item) || item < -128 || item > 255))
    throw new TypeError("cannot send an array whose items are not bytes: use a string, a Buffer or a typed array");
  return Buffer.from(body);
}
function frame(type, body) {
  const bytes = Buffer.concat([Buffer.from(type + "...."), bytesOf(body)]);
  bytes.writeUInt32BE(bytes.length - 5, 1);
  return bytes;
}
const OPTIONS = ["label", "pool", "ttl", "hit", "wait", "timeout"];
function option(name, value) { // Returns the line of an option.
  if (name === "label") { // The listener keeps 256 bytes. write() omits a character that does not fit.
    const room = Buffer.alloc(256);
    value = room.toString("utf8", 0, room.write(String(value))).replace(/[\p{Cc}\u2028\u2029]/gu, " ");
  } else if (["ttl", "wait", "timeout"].includes(name) && typeof value === "number") value = `${Math.round(value)}ms`;
  const line = `${name}=${value}`;
  if (/[\r\n]/.test(line)) throw new TypeError(`cannot use the option ${name}: it contains a line break`);
  return line;
}
export class Hit {
  key; // With `ttl`, this key lets another page continue the Hit: { hit: key }.
  #turn = Promise.resolve(); // Resolves when all earlier calls have ended.
  /** `options` has any of: label, pool, ttl, hit, wait, timeout, certificate, ca. The label names the Hit in logs, and may be any text.
      Durations are milliseconds, or text with a unit, such as "2s".
      `options` can also be text with one key=value on each line; `more` then has the object. Never put a visitor's text there. */
  constructor(addresses, options = "", more = {}) {
    const isText = !options || typeof options === "string" || ArrayBuffer.isView(options) || options instanceof String;
    const named = isText ? more : { ...more, ...options }, { certificate, ca } = named;
    for (const name of isText ? [] : Object.keys(options)) if (![...OPTIONS, "certificate", "ca"].includes(name))
      throw new TypeError(`cannot use the option ${name}: the options are ${OPTIONS.join(", ")}, certificate and ca`);
    const lines = OPTIONS.filter(name => named[name] != null).map(name => option(name, named[name]));
    this.options = (isText && options ? [bytesOf(options), ...lines] : lines).join("\n");
    this.addresses = addresses.split(",");
    for (const address of this.addresses) if (address.includes("://") && !/^(tcp|tls):\/\/.+:\d+$/.test(address))
      throw new Error(`cannot connect to ${address}: write tcp://HOST:PORT or tls://HOST:PORT`);
    const own = certificate && fs.readFileSync(certificate);
    this.files = { cert: own, key: own, ca: ca && fs.readFileSync(ca) };
    this.asked = 0; this.connect();
  }
  connect() { // To any of the remaining addresses. `ready` gives the error if that fails.
    const [address] = this.addresses.splice(Math.random() * this.addresses.length, 1);
    const [, scheme, host, port] = /^(\w+):\/\/\[?(.+?)\]?:(\d+)$/.exec(address) ?? [];
    this.socket?.destroy(); this.over = null;
    const socket = this.socket = scheme === "tls" ? tls.connect({ ...this.files, host, port }) : net.connect(scheme ? { host, port } : address);
    socket.setNoDelay(true).setKeepAlive(true, 15000); // Notice that a host is dead.
    socket.setTimeout(CONNECT_MS, () => socket.destroy(new Error(`${address} does not answer`)));
    this.ready = new Promise(done => socket.on("error", done).on("close", () => done())
      .on(scheme === "tls" ? "secureConnect" : "connect", () => { socket.setTimeout(0); done(); }));
    this.frames = frames(socket);
  }
  /** Sends a string or the bytes of a buffer, and returns the reply. Several calls at once run in turn, in the order of the calls. */
  async ask(request) {
    const bytes = frame("E", request), reply = this.#turn.then(() => this.#send(bytes));
    this.#turn = reply.then(() => {}, () => {});
    return reply;
  }
  async #send(request) {
    if (this.over) throw this.over;
    for (this.asked++;; this.connect()) {
      const error = await this.ready;
      if (!error) try { return await this.#exchange(request); } catch (why) {
        if (!(why instanceof Busy) || this.asked > 1) throw why;
        this.busy = why; // Nothing ran, so another listener gets the request.
      }
      if (!this.addresses.length) throw this.over = this.busy ?? error;
    }
  }
  async #exchange(request) {
    const sent = this.socket.writable, reply = []; // The connection may have ended since the last reply.
    if (this.options && this.asked === 1) this.socket.write(frame("H", this.options));
    this.socket.write(request);
    for (let next; (next = await this.frames.next()).value;) {
      const [type, payload] = next.value;
      if (type === "D" || type === "E") reply.push(payload);
      if (type === "E") return Buffer.concat(reply);
      if (type === "K") this.key = String(payload);
      if (type === "F") throw new Failed(payload.readUInt32BE(), payload.subarray(4));
      const number = at => Number(payload.readBigUInt64BE(at));
      if (type === "X") throw this.over = new ([4, 5].includes(payload[3]) ? Busy : Lost)(payload.subarray(20), number(4), number(12));
    }
    throw this.over = new Lost(`the connection ended: this request ${sent ? "may have run" : "did not run"}`, this.asked - 1, this.asked - !sent);
  }
}
const [, program, addresses, ...words] = process.argv, { ZHIT_CERTIFICATE: certificate, ZHIT_CA: ca } = process.env;
const hit = program?.endsWith("/zhit.mjs") && new Hit(addresses, { certificate, ca });
for (const word of hit ? words : []) console.log(String(await hit.ask(word)));
if (hit) hit.socket.destroy();
