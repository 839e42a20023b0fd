// @module-tag slow
// The listener while it holds gRPC clients. test/etcd/restart.test.ts shows for how long a node does that.

import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";

import { describe, expect, onTestFinished, test } from "vitest";

import { WIRE_LIMITS } from "../../../etcd/wire/limits.js";
import { Keyring } from "../../../transport/index.js";
import { Authority } from "../../transport/certificates.js";
import { budgetOf, serve, until } from "./stubs.js";

const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const GO_OPENING = Buffer.concat([PREFACE, Buffer.from("000000040000000000", "hex")]);
/** An opening whose SETTINGS frame disables pushes. */
const OTHER_OPENING = Buffer.concat([PREFACE, Buffer.from("000006040000000000000200000000", "hex")]);
const authority = new Authority("ours");

async function serveHolding(hasTls, options = {}) {
  let release;
  let isOn = true;
  const ended = new Promise((resolve) => (release = resolve)).then(() => void (isOn = false));
  const keyring = hasTls ? new Keyring({ tls: authority.issue("127.0.0.1") }) : undefined;
  const port = await serve({}, { grpcHold: { isOn: () => isOn, ended }, keyring, ...options });
  const tls = hasTls ? { ca: authority.certificate } : undefined;
  /** A call over HTTP/1.1, which also gives the port time to answer whatever was sent before. */
  const putAsJson = () => port.client({ protocol: "json", tls }).call("put");

  /** Sends an opening, and waits for the server's SETTINGS as a gRPC client does. */
  const open = async (opening) => {
    const address = { host: "127.0.0.1", port: port.port };
    const socket = hasTls ? connectTls({ ...address, ...tls, ALPNProtocols: ["h2"] }) : connect(address);
    onTestFinished(() => void socket.destroy());
    const state = { isAnswered: false, isClosed: false };
    socket.on("error", () => {});
    socket.on("data", () => (state.isAnswered = true)).on("close", () => (state.isClosed = true));
    await once(socket, hasTls ? "secureConnect" : "connect");
    socket.write(opening);
    await putAsJson();
    return state;
  };
  return { ...port, tls, keyring, release, open, putAsJson };
}

describe.each([
  ["Go's client", false, GO_OPENING],
  ["another client", false, OTHER_OPENING],
  ["a client over TLS", true, GO_OPENING],
])("the handshake of %s", (_, hasTls, opening) => {
  test("is answered only at the release, even after the handshake's timeout", async () => {
    const { open, advance, release } = await serveHolding(hasTls);
    const client = await open(opening);
    await advance(WIRE_LIMITS.handshakeMs + 4000);
    expect(client).toEqual({ isAnswered: false, isClosed: false });
    release();
    await until(() => client.isAnswered || client.isClosed);
    await advance(WIRE_LIMITS.handshakeMs - 1);
    expect(await open(opening)).toEqual({ isAnswered: true, isClosed: false });
    expect(client).toEqual({ isAnswered: true, isClosed: false });
  });

  test("is never answered if the port closes first", async () => {
    const { open, server, memory, release } = await serveHolding(hasTls);
    const client = await open(opening);
    const closing = server.close();
    release();
    await closing;
    await until(() => client.isClosed);
    expect([client.isAnswered, server.connections, memory.bytes]).toEqual([false, 0, 0]);
  });

  test("counts toward the limit of connections, without shutting out other clients", async () => {
    const { open, putAsJson } = await serveHolding(hasTls, { connectionBudget: budgetOf(4) });
    const clients = [];
    for (let i = 0; i < 12; i++) clients.push(await open(opening));
    await until(() => clients.filter(({ isClosed }) => !isClosed).length <= 4);
    await putAsJson();
  });
});

test.each([false, true])("a client that sends without waiting loses nothing (TLS: %s)", async (hasTls) => {
  const { client, tls, calls, putAsJson, release } = await serveHolding(hasTls);
  const etcd = client({ tls });
  const puts = Array.from({ length: 5 }, () => etcd.call("put", { key: "k", value: "v".repeat(100_000) }));
  for (let i = 0; i < 3; i++) await putAsJson();
  expect(calls).toHaveLength(3);
  release();
  await Promise.all(puts);
});

test("a call that was cancelled during the hold causes no warning", async () => {
  const { port, server, logged, putAsJson, release } = await serveHolding(false);
  const session = connectHttp2(`http://127.0.0.1:${port}`).on("error", () => {});
  const request = session.request({ ":method": "POST", ":path": "/etcdserverpb.KV/Put" }).on("error", () => {});
  await putAsJson();
  request.close(8);
  await putAsJson();
  session.destroy();
  await putAsJson();
  release();
  await until(() => server.connections === 0);
  expect(logged).toEqual([]);
});

test("a TLS client that also offers HTTP/1.1 gets HTTP/2 at once", async () => {
  const { port, tls } = await serveHolding(true);
  const createConnection = () => connectTls({ host: "127.0.0.1", port, ...tls, ALPNProtocols: ["http/1.1", "h2"] });
  const session = connectHttp2(`https://127.0.0.1:${port}`, { createConnection });
  onTestFinished(() => session.destroy());
  const [headers] = await once(session.request({ ":path": "/version" }).resume(), "response");
  expect([session.alpnProtocol, headers[":status"]]).toEqual(["h2", 200]);
});

test("a held client whose authority is withdrawn is closed, and its call is not served", async () => {
  const { client, tls, keyring, server, calls, putAsJson, release } = await serveHolding(true);
  const put = client({ tls: { ...tls, ...authority.issue("alice") } }).call("put");
  await until(() => server.connections === 1);
  for (let i = 0; i < 3; i++) await putAsJson();
  keyring.renew({ tls: new Authority("next").issue("127.0.0.1") });
  release();
  await expect(put).rejects.toMatchObject({ status: 14 });
  expect(calls).toHaveLength(3);
});
