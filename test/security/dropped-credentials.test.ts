// @module-tag slow

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { decode, encode } from "../../server/node/identity/identity-file.js";
import { connect, openStore, restore } from "../../server/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { Authority } from "../transport/certificates.js";

const secret = "the secret of the nodes";
const tls = new Authority("ca").issue("1");
const etcd = { etcdPort: 0, etcdTls: new Authority("etcd's").issue("kv1") };

/** Returns a function that starts one node with some settings, counts its starts in a key, and stops it. */
async function oneNode() {
  const nodes = await TestNodes.prepare(1);
  const runWith = async (settings: object): Promise<number> => {
    const count = await (await nodes.start(1, settings)).clerk.increment("starts");
    await nodes.stop(1);
    return count;
  };
  return { dataDir: nodes.dataDir, runWith };
}

describe("a node that has had credentials opens no port without them", () => {
  test.each([
    ["secret", { secret }, {}],
    ["secret", { secret }, { allowUnauthenticated: true }],
    ["secret", { secret, tls }, { tls }],
    ["tls", { secret, tls }, { secret }],
    ["secret,tls", { secret, tls }, {}],
    ["etcdTls", etcd, { etcdPort: 0 }],
  ])("until it drops %s (%#)", async (kinds, before, after) => {
    const { runWith } = await oneNode();
    await runWith(before);
    const refusal = { code: "CONFIG", message: expect.stringMatching(new RegExp(`--drop-credentials ${kinds}$`)) };
    await expect(runWith(after)).rejects.toMatchObject(refusal);
    expect(await runWith(before)).toBe(2);

    const dropCredentials = kinds.split(",");
    await expect(runWith({ ...before, dropCredentials })).rejects.toMatchObject({ field: "dropCredentials" });
    expect(await runWith({ ...after, dropCredentials })).toBe(3);
    expect(await runWith(after)).toBe(4);
  });

  test("also if it got them later, or from a release that did not record them", async () => {
    const { dataDir, runWith } = await oneNode();
    await runWith({});
    await runWith({ secret });
    await expect(runWith({})).rejects.toMatchObject({ field: "secret" });

    const file = join(dataDir, "node-1", "node.json");
    writeFileSync(file, encode({ ...decode(readFileSync(file, "utf8")), credentials: undefined }));
    await runWith({ secret });
    await expect(runWith({})).rejects.toMatchObject({ field: "secret" });
  });

  test("but runs without its etcd port", async () => {
    const { runWith } = await oneNode();
    await runWith(etcd);
    expect(await runWith({})).toBe(2);
    await expect(runWith({ etcdPort: 0 })).rejects.toMatchObject({ field: "etcdTls" });
  });

  test("but openStore and --data-dir open its data", async () => {
    const { dataDir, runWith } = await oneNode();
    await runWith({ secret });
    const store = await openStore({ dataDir });
    expect(await store.get("starts").finally(() => store.close())).toBe("1");
    expect(await kvraft(["get", "starts", "--data-dir", dataDir])).toMatchObject({ code: 0, out: "1\n" });
    await expect(runWith({})).rejects.toMatchObject({ field: "secret" });
  });
});

describe("a node that is restored with restricted users opens no port without credentials", () => {
  const closeDefault = (users) => users.remove("default");
  const refusal = { code: "CONFIG", message: expect.stringMatching(/restored with users.*--drop-credentials secret$/) };

  /** Like `oneNode`, for the restore of a cluster with a secret, whose users `change` has set. */
  async function restored(change: (users) => Promise<unknown>) {
    const nodes = await TestNodes.start(1, { secret });
    await using client = connect({ nodes: nodes.addresses, secret, runtime: stallFreeRuntime() });
    await change(client.users);
    const node = await oneNode();
    await restore(client.backup(), { dataDir: node.dataDir, nodes: nodes.addresses });
    return node;
  }

  test.each([
    ["default is removed", closeDefault],
    ["default may only read", (users) => users.set("default", { read: [""], write: [] })],
    ["another user has some keys", (users) => users.set("web", { read: ["app/"] })],
  ])("if %s", async (_, change) => {
    const { runWith } = await restored(change);
    for (const settings of [{}, { allowUnauthenticated: true }, etcd, { dropCredentials: ["etcdTls"] }]) {
      await expect(runWith(settings)).rejects.toMatchObject(refusal);
    }
    expect(await runWith({ dropCredentials: ["secret"] })).toBe(1);
    expect(await runWith({})).toBe(2);
  });

  test.each([{ secret }, { tls }])("and either kind suffices (%#)", async (settings) => {
    const { runWith } = await restored(closeDefault);
    expect(await runWith(settings)).toBe(1);
    await expect(runWith({})).rejects.toMatchObject({ field: Object.keys(settings)[0] });
  });

  test("but openStore and --data-dir open its data", async () => {
    const { dataDir, runWith } = await restored(closeDefault);
    await (await openStore({ dataDir })).close();
    expect(await kvraft(["put", "k", "v", "--data-dir", dataDir])).toMatchObject({ code: 0 });
    await expect(runWith({})).rejects.toMatchObject(refusal);
  });

  test("but a copy of a cluster in which every user has every key needs none", async () => {
    const { runWith } = await restored((users) => users.set("web", { read: [""], write: [""] }));
    expect(await runWith({})).toBe(1);
  });
});
