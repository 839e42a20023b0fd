// @module-tag slow

import { once } from "node:events";
import { connect, createServer, Server } from "node:net";
import { createServer as createTlsServer } from "node:tls";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { encode } from "../../runtime/index.js";
import { UnsafeBindError } from "../../transport/index.js";
import type { ConnectOptions, ListenOptions } from "../../transport/index.js";
import { FrameDecoder } from "../../transport/framing/frames.js";
import { sharedSecret } from "../../transport/auth/credentials.js";
import { decodeChallenge, decodeHello, PROTOCOL_VERSION, transcript } from "../../transport/handshake.js";
import { Authority } from "./certificates.js";
import { LogBook, say, serverOf, speak, until, World } from "./world.js";

const SECRET = "0123456789abcdef-secret";
const OTHER = "fedcba9876543210-secret";

/** Expects that both sides report the refusal, and that a call resolves with null. */
async function expectRefusal(
  listening: Partial<ListenOptions>,
  calling: Partial<ConnectOptions>,
  reason: string,
  text: RegExp,
): Promise<void> {
  await using world = new World();
  const log = new LogBook();
  const server = await world.listen({ logger: log, ...listening });
  const end = world.connect(server.address.port, calling);
  const error = (await end.ready({ timeoutMs: 2000 }).catch((thrown: unknown) => thrown)) as Error;
  expect(error).toMatchObject({ code: "REFUSED", reason, message: expect.stringMatching(text) as string });
  expect(await end.call("Test.Echo", 1)).toBeNull();
  expect(end.state()).toMatchObject({ status: "waiting", error: { code: "REFUSED" } });
  await until(() => log.lines.some((line) => text.test(line)), `the server logs ${text}, not ${log.lines.join("; ")}`);
  expect(server.connections()).toEqual([]);
}

describe("a mismatched caller is refused, and both sides report why:", () => {
  test("another cluster", () =>
    expectRefusal({}, { clusterId: "other" }, "cluster", /cluster "test-cluster".*"other"/));
  test("another node than expected", () =>
    expectRefusal({}, { expectNodeId: "n7" }, "node", /this is node "n1", not "n7"/));
  test("a peer with the node's own id", () =>
    expectRefusal({}, { as: { nodeId: "n1" } }, "node", /must have a different node id/));
  test("a peer of another engine", () =>
    expectRefusal(
      { engine: "paxos" },
      { as: { nodeId: "n2" } },
      "engine",
      /this node runs the engine "paxos", the caller "raft"; all nodes must run the same/,
    ));
  test("another secret", () =>
    expectRefusal({ secret: SECRET }, { secret: OTHER }, "auth", /does not know the secret/));
  test("no secret where one is wanted", () => expectRefusal({ secret: SECRET }, {}, "auth", /the caller has none/));
  test("a server without a secret, where the caller has one", () =>
    expectRefusal({}, { secret: SECRET }, "auth", /the called node has none/));
  test("a client's secret for a peer", () =>
    expectRefusal(
      { secret: { peer: SECRET, client: OTHER } },
      { secret: OTHER, as: { nodeId: "n2" } },
      "auth",
      /does not know the secret of a peer/,
    ));
});

describe("with raw frames", () => {
  const nonce = new Uint8Array(32);
  const hello = (version: unknown, role: string): Uint8Array =>
    encode(["kvraft", version, "test-cluster", role, "n2", "", "none", 1 << 20, nonce, "raft"]);

  test("another version and an unknown role are refused by name", async () => {
    await using world = new World();
    const log = new LogBook();
    const { address } = await world.listen({ logger: log });
    const [versioned] = await speak(address.port, [1, hello(99, "peer")]);
    expect(versioned?.kind).toBe(5);
    expect(versioned?.body.toString()).toContain(`speaks protocol version 99, the other side ${PROTOCOL_VERSION}`);
    const [ruled] = await speak(address.port, [1, hello(PROTOCOL_VERSION, "king")]);
    expect(ruled?.body.toString()).toContain('must be "peer" or "client", not king');
    await until(() => log.lines.length === 2, "both are logged");
  });

  test("a client of 0.13.0 is refused as it connects, and one of 0.14.0 is not", async () => {
    await using world = new World();
    const { address } = await world.listen({ limits: { handshakeMs: 1000 } });
    const helloOf = (min: number, max: number) =>
      encode(["kvraft", min, "test-cluster", "client", "", "", "none", 1 << 20, nonce, "", max]);
    const [refusal] = await speak(address.port, [1, helloOf(4, 6)]);
    expect(refusal?.body.toString()).toContain("upgrade the caller to kvraft 0.14.0 or later");
    const [challenge] = await speak(address.port, [1, helloOf(6, 7)]);
    expect(decodeChallenge(challenge!.body).protocol).toBe(7);
  });

  test.each([
    [4, undefined, null],
    [4, 5, null],
    // The releases 0.3.0 to 0.13.0, and 0.14.0.
    [4, 6, null],
    [6, 7, 7],
    [7, undefined, 7],
    [4, 99, PROTOCOL_VERSION],
    [1, 3, null],
    [98, 99, null],
    [8, 7, null],
  ])("a side that speaks versions %s to %s gets %s", (min, max, common) => {
    const upper = max === undefined ? [] : [max];
    const decoders = [
      () => decodeHello(encode(["kvraft", min, "c", "peer", "n2", "", "none", 1, nonce, "raft", ...upper])),
      () => decodeChallenge(encode(["kvraft", min, "c", "n1", "none", nonce, ...upper])),
    ];
    for (const decoded of decoders) {
      if (common === null) {
        expect(decoded).toThrow(`speaks protocol version ${[min, ...upper].join(" to ")}, the other side 7`);
        if ((max ?? min) < 7) expect(decoded).toThrow("to kvraft 0.14.0 or later");
      } else {
        expect(decoded().protocol).toBe(common);
      }
    }
  });

  test("the proof covers the version range, which prevents a downgrade attack", () => {
    const [wide, narrow] = [5, 4].map((max) =>
      encode(["kvraft", 4, "c", "peer", "", "", "none", 1, nonce, "raft", max]),
    );
    expect(transcript(wide!, nonce)).not.toEqual(transcript(narrow!, nonce));
    expect(transcript(nonce, wide!)).not.toEqual(transcript(nonce, narrow!));
  });

  test("a request before, or instead of, a proof closes the connection", async () => {
    await using world = new World();
    const { address } = await world.listen({ secret: SECRET });
    const request = Buffer.from("\0\x0bg/Test.Echo\x01", "latin1");
    expect(await speak(address.port, [6, request])).toEqual([]);
    const secretly = encode([
      "kvraft",
      PROTOCOL_VERSION,
      "test-cluster",
      "client",
      "",
      "",
      "secret",
      1 << 20,
      nonce,
      "raft",
    ]);
    const answers = await speak(address.port, [1, secretly], [6, request]);
    expect(answers.every(({ kind }) => kind === 2)).toBe(true);
    const wrong = await speak(address.port, [1, secretly], [3, new Uint8Array(32)]);
    expect(wrong.map(({ kind }) => kind)).toEqual([2, 5]);
    expect(wrong.some(({ body }) => body.includes(SECRET))).toBe(false);
  });

  test("a caller that says it has no secret is refused before a challenge", async () => {
    await using world = new World();
    const { address } = await world.listen({ secret: SECRET });
    const answers = await speak(address.port, [1, hello(PROTOCOL_VERSION, "peer")]);
    expect(answers.map(({ kind }) => kind)).toEqual([5]);
    expect(answers[0]?.body.toString()).toContain("wants a shared secret, and the caller has none");
  });

  test("a server that does not ask for the secret gets no calls", async () => {
    await using world = new World();
    const kinds: number[] = [];
    const port = await world.bare((socket) => {
      const decoder = new FrameDecoder(10_000);
      socket.on("data", (chunk) =>
        decoder.push(chunk, (kind) => {
          kinds.push(kind);
          if (kind === 1) say(socket, 2, encode(["kvraft", PROTOCOL_VERSION, "test-cluster", "n1", "none", nonce]));
          return true;
        }),
      );
    });
    const end = world.connect(port, { secret: SECRET });
    await expect(end.ready({ timeoutMs: 2000 })).rejects.toThrow(/the called node has none/);
    await until(() => kinds.includes(5), "the server is told");
    expect(new Set(kinds)).toEqual(new Set([1, 5]));
  });

  test("a server that does not know the secret gets no calls", async () => {
    await using world = new World();
    const log = new LogBook();
    // It asks for a proof, as the real one would, but cannot give its own.
    const port = await world.bare((socket) => {
      const decoder = new FrameDecoder(10_000);
      socket.on("data", (chunk) =>
        decoder.push(chunk, (kind) => {
          if (kind === 1) say(socket, 2, encode(["kvraft", PROTOCOL_VERSION, "test-cluster", "n1", "secret", nonce]));
          if (kind === 3) say(socket, 4, encode([new Uint8Array(32), ["g"], "", 1 << 20, 5000]));
          if (kind === 6) log.warn({}, "got a call");
          return true;
        }),
      );
    });
    const end = world.connect(port, { secret: SECRET });
    await expect(end.ready({ timeoutMs: 2000 })).rejects.toThrow(/called node does not know the secret/);
    expect(await end.call("Test.Echo", 1)).toBeNull();
    expect(log.lines).toEqual([]);
  });

  test("a handshake that is not finished in time is closed", async () => {
    await using world = new World();
    const log = new LogBook();
    const { address } = await world.listen({ logger: log, limits: { handshakeMs: 200 } });
    const [answers] = await Promise.all([
      speak(address.port, [1, hello(PROTOCOL_VERSION, "peer")]),
      speak(address.port),
    ]);
    expect(answers.map(({ kind }) => kind)).toEqual([2]);
    await until(() => log.lines.filter((line) => line.includes("no handshake within 200 ms")).length === 2, "logged");
  });

  test("a proof cannot be replayed in another handshake, direction or role", () => {
    const a = encode(["hello", 1]);
    const b = encode(["challenge", 1]);
    const prove = (secret: string, side: "caller" | "called", ...texts: [Uint8Array, Uint8Array]): Uint8Array =>
      sharedSecret(secret).prove(side, transcript(...texts));
    const proof = prove(SECRET, "caller", a, b);
    for (const other of [
      prove(SECRET, "called", a, b),
      prove(SECRET, "caller", encode(["hello", 2]), b),
      prove(SECRET, "caller", a, encode(["challenge", 2])),
      prove(OTHER, "caller", a, b),
      // The border between the two messages counts too.
      prove(SECRET, "caller", a.subarray(0, -1), Buffer.concat([a.subarray(-1), b])),
    ]) {
      expect(Buffer.compare(proof, other)).not.toBe(0);
    }
  });
});

describe("with a shared secret", () => {
  test("peers and clients authenticate, each with their own secret", async () => {
    await using world = new World();
    const server = await world.listen({ secret: { peer: SECRET, client: Buffer.from(OTHER) } });
    const peer = world.connect(server.address.port, { as: { nodeId: "n2" }, expectNodeId: "n1", secret: SECRET });
    const client = world.connect(server.address.port, { secret: OTHER });
    expect(await peer.call("Test.Echo", 1)).toEqual({ args: 1 });
    expect(await client.call("Test.Echo", 2)).toEqual({ args: 2 });
    expect(server.connections()).toMatchObject([
      { role: "peer", name: "n2" },
      { role: "client", name: "default" },
    ]);
  });
});

describe("binding", () => {
  test("to an address that others can reach needs authentication, or the flag", async () => {
    await using world = new World();
    await expect(world.listen({ host: "0.0.0.0" })).rejects.toThrow(UnsafeBindError);
    await expect(world.listen({ host: "::" })).rejects.toMatchObject({ code: "UNSAFE_BIND" });
    await expect(world.listen({ host: "127.example.com" })).rejects.toThrow(/allowUnauthenticated: true/);
    const open = await world.listen({ host: "0.0.0.0", allowUnauthenticated: true });
    const closed = await world.listen({ host: "0.0.0.0", secret: SECRET });
    expect([open.address.host, closed.address.host]).toEqual(["0.0.0.0", "0.0.0.0"]);
    expect(await world.connect(closed.address.port, { secret: SECRET }).call("Test.Echo", 1)).toEqual({ args: 1 });
  });

  test('to "::" serves IPv4 too, also on a kernel without IPv6', async () => {
    await using world = new World();
    const dualStack = await world.listen({ host: "::", secret: SECRET });
    await world.connect(dualStack.address.port, { secret: SECRET }).ready();

    const listen = vi.spyOn(Server.prototype, "listen");
    onTestFinished(() => listen.mockRestore());
    function lacksIpv6(this: Server): Server {
      process.nextTick(() => this.emit("error", Object.assign(new Error("no IPv6"), { code: "EAFNOSUPPORT" })));
      return this;
    }
    listen.mockImplementationOnce(lacksIpv6);
    expect((await world.listen({ host: "::", secret: SECRET })).address.host).toBe("0.0.0.0");
    listen.mockImplementationOnce(lacksIpv6);
    await expect(world.listen({ host: "::1" })).rejects.toMatchObject({ code: "LISTEN_FAILED" });
  });
});

describe("with TLS", () => {
  const authority = new Authority("test authority");
  const n1 = authority.issue("n1", "127.0.0.1");

  test("certificates signed by the authority are accepted on both connections", async () => {
    await using world = new World();
    const server = await world.listen({ tls: n1, host: "0.0.0.0", secret: SECRET });
    const peer = world.connect(server.address.port, {
      as: { nodeId: "n2" },
      expectNodeId: "n1",
      tls: authority.issue("n2"),
      secret: SECRET,
    });
    const client = world.connect(server.address.port, { tls: authority.issue("somebody"), secret: SECRET });
    expect(await client.call("Test.Echo", "x")).toEqual({ args: "x" });
    const bulk = "y".repeat(500_000);
    expect(await Promise.all([peer.call("Test.Echo", bulk), peer.call("Test.Echo", 1)])).toEqual([
      { args: bulk },
      { args: 1 },
    ]);
    expect(server.connections()).toHaveLength(3);
  });

  test("a peer's certificate must name its node", () =>
    expectRefusal(
      { tls: n1 },
      { tls: authority.issue("somebody"), as: { nodeId: "n2" } },
      "auth",
      /certificate does not name node "n2"/,
    ));

  test("a server's certificate must name the node that is expected", async () => {
    await using world = new World();
    const { address } = await world.listen({ tls: authority.issue("n3") });
    const end = world.connect(address.port, { tls: authority.issue("n2"), as: { nodeId: "n2" }, expectNodeId: "n1" });
    await expect(end.ready({ timeoutMs: 2000 })).rejects.toMatchObject({ code: "REFUSED", reason: "auth" });
  });

  test.each([
    ["by the authority, as another node", () => authority, "node"],
    ["by another authority, as untrusted", () => new Authority("another authority"), "auth"],
  ])("refuses the certificate of an unexpected node id, signed %s", async (_, issuer, reason) => {
    await using world = new World();
    const { address } = await world.listen({ nodeId: "1", tls: issuer().issue("3") });
    const end = world.connect(address.port, { tls: authority.issue("web"), expectNodeId: "1" });
    await expect(end.ready({ timeoutMs: 2000 })).rejects.toMatchObject({ code: "REFUSED", reason });
  });

  test("a server that is too busy to reply is not said to reject the certificate", async () => {
    await using world = new World();
    const silent = createTlsServer({ cert: n1.cert, key: n1.key }, (socket) => socket.on("error", () => {}).resume());
    onTestFinished(() => void silent.close());
    await once(silent.listen(0, "127.0.0.1"), "listening");
    const options = { tls: authority.issue("web"), limits: { handshakeMs: 300 } };
    const end = world.connect(silent.address().port, options);
    await until(() => end.state().error?.message !== undefined, "a timeout");
    expect(end.state().error.message).toBe("no connection within 300 ms");
  });

  test("a server that rejects the certificate of a client that it has served before is said to do so", async () => {
    await using world = new World();
    const { address } = await world.listen({ tls: n1 });
    // From the second connection on, TLS completes and the server hangs up, as it does once a certificate has expired.
    const rejecting = createTlsServer({ cert: n1.cert, key: n1.key }, (socket) =>
      socket
        .on("error", () => {})
        .resume()
        .end(),
    );
    const fronts = [];
    const proxy = createServer((front) => {
      if (fronts.push(front.on("error", () => {})) > 1) return void rejecting.emit("connection", front);
      front.pipe(connect(address.port, "127.0.0.1").on("error", () => {})).pipe(front);
    });
    onTestFinished(() => void proxy.close());
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    const end = world.connect(proxy.address().port, { tls: authority.issue("web") });
    await end.ready();
    fronts[0].end();
    await until(() => /before the server identified/.test(end.state().error?.message ?? ""), "a rejection");
    expect(end.state().error.message).toContain("does its ca accept our certificate?");
  });

  test("refuses another authority, no certificate and no TLS, and keeps serving", async () => {
    await using world = new World();
    const log = new LogBook();
    const { address } = await world.listen({ tls: n1, logger: log });
    const untrusted = new Authority("another authority");
    const foreign = world.connect(address.port, { tls: { ...untrusted.issue("n2"), ca: authority.certificate } });
    const deceived = world.connect(address.port, { tls: untrusted.issue("n2") });
    const plain = world.connect(address.port, { limits: { handshakeMs: 500 } });
    await until(
      () => /does its ca accept our certificate/.test(foreign.state().error?.message ?? ""),
      "an explanation",
    );
    await expect(deceived.ready({ timeoutMs: 2000 })).rejects.toMatchObject({ reason: "auth" });
    expect(await plain.call("Test.Echo", 1)).toBeNull();
    await until(() => /if it uses TLS, set the tls options/.test(plain.state().error?.message ?? ""), "a hint at TLS");
    await until(
      () => log.lines.filter((line) => line.includes("TLS handshake failed")).length >= 3,
      "three are logged",
    );
    expect(await world.connect(address.port, { tls: authority.issue("c") }).call("Test.Echo", 1)).toEqual({ args: 1 });
  });

  test("a TLS caller of a server without TLS gets an error", async () => {
    await using world = new World();
    const { address } = await world.listen();
    const end = world.connect(address.port, { tls: authority.issue("c") });
    expect(await end.call("Test.Echo", 1)).toBeNull();
    await until(() => end.state().error !== null, "it failed");
  });

  test("a missing TLS field is named in the error", async () => {
    await using world = new World();
    const { cert, key } = n1;
    await expect(world.listen({ tls: { cert, key, ca: "" } })).rejects.toThrow(/tls needs ca/);
  });

  test("closing in the middle of things", async () => {
    await using world = new World();
    const server = await world.listen({ tls: n1, server: serverOf({ Never: () => new Promise(() => {}) }) });
    const end = world.connect(server.address.port, { tls: authority.issue("c") });
    await end.ready();
    const calls = [end.call("Test.Never", 0), end.call("Test.Never", "x".repeat(100_000))];
    await server.close({ timeoutMs: 20 });
    expect(await Promise.all(calls)).toEqual([null, null]);
  });
});
