import dns from "node:dns";
import { isIP } from "node:net";

import { afterEach, expect, test, vi } from "vitest";

import { nodeSockets } from "../../transport/sockets.js";
import { Authority } from "./certificates.js";
import { World } from "./world.js";

afterEach(() => void vi.restoreAllMocks());

/** Replaces the system's resolver, and returns the names that it is asked for. */
function resolveTo(addresses: readonly string[]): string[] {
  const asked: string[] = [];
  const found = addresses.map((address) => ({ address, family: isIP(address) }));
  const lookup = (name: string, _options: object, done: (error: null, all: typeof found) => void): void => {
    asked.push(name);
    setImmediate(done, null, found);
  };
  vi.spyOn(dns, "lookup").mockImplementation(lookup as never);
  return asked;
}

test("clients share one lookup, and try each address of a name", async () => {
  await using world = new World();
  const { port } = (await world.listen()).address;
  const asked = resolveTo(["::1", "127.0.0.1"]);
  await Promise.all([1, 2, 3].map(() => world.connect(port, { host: "both.test" }).ready()));
  expect(asked).toEqual(["both.test"]);
});

test("TLS shares lookups too, and checks the certificate against the name, not the address", async () => {
  await using world = new World();
  const authority = new Authority("test authority");
  const { port } = (await world.listen({ tls: authority.issue("right.test", "127.0.0.1") })).address;
  const asked = resolveTo(["::1", "127.0.0.1"]);
  const tls = authority.issue("somebody");
  await Promise.all([1, 2].map(() => world.connect(port, { host: "right.test", tls }).ready()));
  expect(asked).toEqual(["right.test"]);
  await expect(world.connect(port, { host: "wrong.test", tls }).ready()).rejects.toMatchObject({ reason: "auth" });
});

test("a user's sockets get the name, and nothing is looked up", async () => {
  await using world = new World();
  const { port } = (await world.listen()).address;
  const asked = resolveTo(["127.0.0.1"]);
  const connect = vi.fn<typeof nodeSockets.connect>(() => nodeSockets.connect({ host: "127.0.0.1", port }));
  await world.connect(port, { host: "tunnel.test", sockets: { ...nodeSockets, connect } }).ready();
  expect(connect.mock.calls).toStrictEqual([[{ host: "tunnel.test", port }]]);
  expect(asked).toEqual([]);
});
