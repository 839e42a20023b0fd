// @module-tag slow
// Which failed attempts to connect suggest that the server's process has died.

import dns from "node:dns";
import { once } from "node:events";
import { connect, createServer } from "node:net";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { vacancyOf } from "../../transport/index.js";
import { needs } from "../harness/platform.js";
import { Authority } from "./certificates.js";
import { until, World } from "./world.js";

async function listening(onConnection, host = "127.0.0.1", port = 0): Promise<number> {
  const server = createServer((socket) => onConnection(socket.on("error", () => {})));
  onTestFinished(() => void server.close());
  await once(server.listen(port, host), "listening");
  return server.address().port;
}

async function errorOf(end): Promise<Error> {
  await until(() => end.state().error !== null, "an error");
  return end.state().error;
}

describe.each(["TCP", "TLS"])("over %s", (protocol) => {
  const secure = () => (protocol === "TLS" ? { tls: new Authority("test").issue("n1", "127.0.0.1") } : {});

  test.for([
    ["hangs up", "hung up", (socket) => socket.resume().end()],
    ["resets", "hung up", (socket) => socket.once("data", () => socket.resetAndDestroy())],
    ["stays silent", undefined, (socket) => socket.resume()],
  ])("a proxy that %s has the vacancy %s", async ([, vacancy, onConnection]) => {
    await using world = new World();
    const limits = vacancy ? {} : { handshakeMs: 50 };
    const end = world.connect(await listening(onConnection), { ...secure(), limits });
    expect(vacancyOf(await errorOf(end))).toBe(vacancy);
  });

  test("a lost connection is no vacancy, and the hang-ups after it get no advice about TLS", async () => {
    await using world = new World();
    const options = secure();
    const { address } = await world.listen(options);
    const fronts = [];
    const port = await listening((front) => {
      if (fronts.push(front) > 1) return front.resume().end();
      const back = connect(address.port, "127.0.0.1").on("error", () => {});
      front.pipe(back).pipe(front);
    });
    const errors = [];
    const end = world.connect(port, { ...options, onChange: () => errors.push(end.state().error) });
    await end.ready();
    fronts[0].end();
    await until(() => errors.length >= 3, "a second attempt has failed");
    const [, lost, hungUp] = errors;
    expect([vacancyOf(lost), vacancyOf(hungUp)]).toEqual([undefined, "hung up"]);
    expect(hungUp.message).toBe("cannot connect: the other side hung up before the server identified itself");
  });
});

describe("a name", () => {
  function resolveTo(answer: () => string[]): void {
    needs("linux");
    const { lookup } = dns;
    const spy = vi.spyOn(dns, "lookup").mockImplementation((name, ...rest) => {
      if (!name.endsWith(".test")) return lookup(name, ...rest);
      const done = rest.at(-1);
      const found = answer().map((address) => ({ address, family: 4 }));
      const error = found.length > 0 ? null : Object.assign(new Error("ENOTFOUND"), { code: "ENOTFOUND" });
      setImmediate(() => done(error, found));
    });
    onTestFinished(() => spy.mockRestore());
  }

  test.each([
    ["127.0.0.1", "127.0.0.2"],
    ["127.0.0.2", "127.0.0.1"],
  ])("is vacant if one address refuses and the other is silent (%s first)", async (...addresses) => {
    await using world = new World();
    resolveTo(() => addresses);
    const port = await listening((socket) => socket.resume());
    const end = world.connect(port, { host: `silent-${addresses[0]}.test`, limits: { handshakeMs: 300 } });
    expect(vacancyOf(await errorOf(end))).toBe("refused");
  });

  test("is not vacant if one address refuses, and the server itself answers at the other", async () => {
    await using world = new World();
    resolveTo(() => ["127.0.0.2", "127.0.0.1"]);
    const { port } = (await world.listen({ secret: "0123456789abcdef-secret" })).address;
    const error = await errorOf(world.connect(port, { host: "alive.test" }));
    expect([error.code, vacancyOf(error)]).toEqual(["REFUSED", undefined]);
  });

  test("is vacant if it no longer resolves, and its last address refuses", async () => {
    await using world = new World();
    const addresses = ["127.0.0.1"];
    resolveTo(() => addresses);
    const server = await world.listen();
    const end = world.connect(server.address.port, { host: "gone.test" });
    await end.ready();
    addresses.length = 0;
    await server.close();
    await until(() => /last known address/.test(end.state().error?.message ?? ""), "the old address is dialled");
    expect(vacancyOf(end.state().error)).toBe("refused");
  });
});
