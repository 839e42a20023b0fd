import { expect, onTestFinished, test, vi } from "vitest";

import { resolveSeeds } from "../../../server/config/seed-addresses.js";
import { connect } from "../../../server/index.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { Authority } from "../../transport/certificates.js";

test("addresses may be one string, several strings or objects, with or without ids", () => {
  const expected = [
    { host: "a", port: 1 },
    { host: "::1", port: 2 },
    { id: 7, host: "c", port: 3 },
  ];
  for (const given of ["7=c:3, a:1,[::1]:2,", ["a:1", "[::1]:2", "7=c:3"], expected]) {
    expect(resolveSeeds(given)).toEqual(expected);
  }
});

test.each<[unknown, RegExp]>([
  ["", /at least one address/],
  [undefined, /an address or a list/],
  ["localhost", /nodes\[0\] must be host:port/],
  ["https://ada:hunter2@a:1", /^(?!.*hunter2).*without a scheme/],
  ["a:1,b:70000", /nodes\[1\].port/],
  ["a:1,a:1", /same address/],
  ["1=a:1,1=b:1", /same id/],
  [[{ host: "a", prot: 1 }], /port/],
])("the addresses %j are refused", (given, message) => {
  expect(() => resolveSeeds(given)).toThrow(message);
});

test("connect takes an address, or finds one as the command line does, and names an HTTP port", async () => {
  const node = await (await TestNodes.prepare(1, { httpPort: 0 })).start(1);
  const address = `127.0.0.1:${node.address.port}`;
  const options = { runtime: stallFreeRuntime(), connectTimeoutMs: "30s", limits: { idleMs: "1m" } } as const;
  vi.stubEnv("KVRAFT_CONFIG", "");
  vi.stubEnv("KVRAFT_NODES", address);
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const make of [() => connect(address, options), () => connect(undefined, options), () => connect(options)]) {
    await using client = make();
    expect(await client.status()).toMatchObject([{ id: 1, address, error: null }]);
  }
  expect(() => connect({ ...options, nodes: undefined })).toThrow("an address or a list");
  expect(() => connect(address, { nodes: address } as object)).toThrow("given twice");
  for (const rest of [[], [options]]) {
    expect(() => connect(node.address as never, ...(rest as []))).toThrow('connect("host:port")');
  }

  await using lost = connect(`127.0.0.1:${node.httpAddress?.port}`, { ...options, connectTimeoutMs: 0 });
  await vi.waitUntil(() => lost.describeOutage().includes("this is an HTTP port"), { timeout: 30_000, interval: 5 });
  await expect(lost.clerk.get("k")).rejects.toMatchObject({ code: "UNAVAILABLE" });
});

test("with TLS, an address without an id accepts a node's certificate, and no user's", async () => {
  const authority = new Authority("the cluster's");
  const ofNode = authority.issue("1");
  const ofUser = authority.issue("ada");
  const outcomes: unknown[] = [];
  for (const tls of [ofNode, ofUser]) {
    const node = await (await TestNodes.prepare(1, { tls, electionTimeout: 50 })).start(1);
    await using client = connect(`127.0.0.1:${node.address.port}`, { tls: ofUser, runtime: stallFreeRuntime() });
    outcomes.push(await client.ready({ timeoutMs: 30_000 }).catch((error: { code: string }) => error.code));
  }
  expect(outcomes).toEqual([undefined, "REFUSED"]);
});
