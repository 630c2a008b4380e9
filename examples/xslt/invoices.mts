// Turns an uploaded order into an invoice: node invoices.mts PORT ADDRESSES.

import fs from "node:fs";
import http from "node:http";
import os from "node:os";
import { finished, pipeline } from "node:stream/promises";
import { Failed, Hit, Instance, Lost, Raised } from "zhit";
import { Xslt } from "./xslt.mts";

const [port, addresses] = process.argv.slice(2);
const options = { certificate: "web.both.pem", ca: "ca.pem", label: "/invoice" };

async function transform(order: string, invoice: string): Promise<void> {
  await using instance = await Instance.connect(new Hit(addresses, options));
  const stylesheet = await Xslt.of(instance).compile({ xslt: await fs.promises.readFile("invoice.xsl") });
  const [xml, into] = [fs.createReadStream(order), fs.createWriteStream(invoice)];
  try {
    await stylesheet.apply({ xml }, { into });
  } finally {
    xml.destroy();
    await finished(into.end());
  }
}

function statusOf(error: unknown): number {
  if (error instanceof Raised) return error.is("InvalidXml") ? 422 : 500;
  if (error instanceof Failed) return error.code === 124 ? 504 : 500;
  return error instanceof Lost ? 502 : 503;
}

async function serve(request: http.IncomingMessage, response: http.ServerResponse): Promise<void> {
  // With files on both sides, a slow visitor holds no slot.
  await using folder = await fs.promises.mkdtempDisposable(`${os.tmpdir()}/invoice-`);
  const [order, invoice] = [`${folder.path}/order`, `${folder.path}/invoice`];
  await pipeline(request, fs.createWriteStream(order));
  await transform(order, invoice);
  response.setHeader("Content-Type", "text/plain; charset=UTF-8");
  await pipeline(fs.createReadStream(invoice), response);
}

const server = http.createServer((request, response) => {
  serve(request, response).catch((error) => {
    console.error(`cannot make an invoice: ${error.message}`);
    if (!response.headersSent) response.writeHead(statusOf(error)).end();
  });
});
server.listen(Number(port), "127.0.0.1");
