import { expect, test } from "vitest";

import { OpKind } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { realRuntime } from "../../runtime/index.js";
import { connect } from "../../server/index.js";
import { Client, Status, type Reply } from "../../service/internal.js";
import { TestNodes } from "../harness/process/nodes.js";
import { World } from "../transport/world.js";

test("a client cannot write in another client's session, or end it", async () => {
  await using world = new World();
  const nodes = await TestNodes.start(1);
  await using mine = connect({ nodes: nodes.addresses });
  await mine.clerk.put("balance", "100");
  const other = world.connect(nodes.addresses[0]!.port, { clusterId: "kvraft" });
  const call = (method: string, args: unknown): Promise<Reply | null> => other.call(`kv/KVServer.${method}`, args);
  const token = "t".repeat(22);
  const [, , [own]] = (await call("Register", [token])) as unknown as [number, number, [number]];
  // A session id is a log index, so the other client can guess it. Forged sequence numbers would suppress the owner's
  // writes.
  const writes = Array.from({ length: 64 }, () => [OpKind.put, "junk", "x"]);
  for (let session = 1; session < own; session++) {
    const replies = [await call("Request", [session, token, 1, writes]), await call("EndSession", [session, token])];
    expect(replies.map((reply) => reply?.[0])).toEqual([Status.expired, Status.expired]);
    for (const guess of [0, 1, "", null]) await expect(call("Request", [session, guess, 1, writes])).rejects.toThrow();
  }
  await mine.clerk.put("balance", "250");
  expect([await mine.clerk.get("balance"), await mine.clerk.get("junk")]).toEqual(["250", ""]);
});

/** Returns the session token that a client generates with this seed. */
async function tokenOf(seed: number): Promise<string> {
  return new Promise((resolve) => {
    const call: ClientEnd["call"] = (method, args) => {
      if (method === "S.Register") resolve((args as [string])[0]);
      return new Promise(() => {});
    };
    void new Client({ name: "S", servers: [{ call }], runtime: realRuntime(seed) }).submit(1);
  });
}

test("session tokens cannot be guessed", async () => {
  const tokens = await Promise.all(Array.from({ length: 100 }, () => tokenOf(1)));
  expect(new Set(tokens).size).toBe(100);
  for (const token of tokens) expect(Buffer.from(token, "base64")).toHaveLength(16);
});
