// @module-tag slow

// Follows the command that the node's log names beside a denial.

import { beforeEach, expect, test } from "vitest";

import { connect } from "../../server/index.js";
import { needs } from "../harness/platform.js";
import { argumentsOf, kvraft } from "../harness/process/command-line.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { closed, LIMIT, scene, SECRET } from "./etcd-scene.js";

beforeEach(() => needs("shell"));

const HELD = { role: "client", read: ["a/", "news/"], write: ["a/", "drop/"] };

async function adviceScene() {
  const started = await scene();
  const { cluster, owner, lines, secret } = started;
  const { addresses } = cluster.nodes;
  /** Expects a denial, and returns the command as it stands in the raw JSON of the log's line. */
  const commandFor = async (call: () => Promise<unknown>): Promise<string | undefined> => {
    lines.length = 0;
    await expect(call()).rejects.toThrow(/permission denied|may not/);
    const line = lines.find((each) => each.startsWith("denied: "))!;
    return /"remedy":".*an operator can allow it: (.*)"\}$/.exec(line)?.[1];
  };
  const follow = async (call: () => Promise<unknown>): Promise<void> => {
    const words = argumentsOf((await commandFor(call))!);
    const variables = { KVRAFT_NODES: `127.0.0.1:${addresses[0].port}`, KVRAFT_SECRET: SECRET.peer };
    expect(await kvraft([...words, "--timeout", "60s"], variables)).toMatchObject({ code: 0 });
  };
  const rights = async () => (await owner.users.list()).find(({ name }) => name === "web");
  const native = () => closed(connect({ nodes: addresses, secret, runtime: stallFreeRuntime() }));
  return { ...started, commandFor, follow, rights, native };
}

test("the command allows a call on either port, and adds only what the call needs", async () => {
  const { owner, web, native, follow, rights } = await adviceScene();
  const { clerk } = native();
  const long = "k".repeat(100);
  const calls = [
    [() => web.call("put", { key: "/vault/core/lock" }), [], ["/vault/core/lock"]],
    [() => web.call("range", { key: "traefik", rangeEnd: "traefil" }), ["traefik"], []],
    [() => web.call("range", { key: "dir/b", rangeEnd: "dir/x" }), ["dir/"], []],
    [() => web.call("range", { key: "dir/b7", rangeEnd: "dir0" }), ["dir/"], []],
    [() => web.call("range", { key: "\0", rangeEnd: "\0" }), [""], []],
    [() => web.call("deleteRange", { key: "b", rangeEnd: "x" }), [], [""]],
    [() => web.call("compact", { revision: 1 }), [], ["compact_rev_key"]],
    [() => clerk.put("-a (b) * é", "", LIMIT), [], ["-a (b) * é"]],
    [() => clerk.put(long, "", LIMIT), [], [long]],
    [() => clerk.list("", LIMIT), [""], []],
    [() => clerk.withLock("x", () => {}), ["locks/x/"], ["locks/x/"]],
  ] as const;
  for (const [call, read, write] of calls) {
    await owner.users.set("web", HELD);
    await follow(call);
    await call();
    const expected = { role: "client", read: [...HELD.read, ...read], write: [...HELD.write, ...write] };
    expect(await rights(), String(call)).toMatchObject(expected);
  }
});

test("the command for an operator's call grants the role, and keeps the prefixes and the secret", async () => {
  const { web, secret, native, follow, rights, commandFor } = await adviceScene();
  for (const call of [() => native().snapshot(1), () => native().shards.init()]) {
    expect(await commandFor(call)).toBe("kvraft user add web --grant --role operator");
  }
  await follow(() => web.call("defragment"));
  await web.login("web", secret);
  await web.call("defragment");
  expect(await rights()).toMatchObject({ ...HELD, role: "operator" });
});

test("the command for a lease goes to the user that lacks the right", async () => {
  const { owner, root, web, native, follow, commandFor } = await adviceScene();
  const { id } = await web.call("leaseGrant", { ttl: 600 });
  const attach = () => root.call("put", { key: "other", lease: id });
  await follow(attach);
  await attach();

  await owner.users.set("web", HELD);
  const renew = () => web.call("leaseKeepAlive", { id });
  await follow(renew);
  await renew();

  await owner.users.set("web", { write: [] });
  for (const open of [() => web.call("leaseGrant", { ttl: 60 }), () => native().clerk.lease()]) {
    expect(await commandFor(open)).toBe("kvraft user add web --grant --write PREFIX");
  }
});

test("a key that would need an escape stays out of the command", async () => {
  const { web, commandFor, lines } = await adviceScene();
  for (const key of ["x';echo no;'", 'x"y', "x\\y", "$(echo no)", "`echo no`", "x\ny", "x,y", "k".repeat(101)]) {
    const command = await commandFor(() => web.call("put", { key }));
    expect(command, key).toBe("kvraft user add web --grant --write PREFIX");
    expect(lines.join()).toContain("replace PREFIX with");
  }
});

test("the log names no command if a grant would not help", async () => {
  const { owner, web, lines } = await adviceScene();
  const watch = web.stream("watch");
  watch.send({ createRequest: { key: "a/1" } });
  await watch.next();
  lines.length = 0;
  await owner.users.set("web", { newSecret: true, read: [] });
  await owner.clerk.put("a/1", "");
  await watch.next().catch(() => {});
  const denials = lines.filter((line) => line.startsWith("denied: "));
  expect(denials).not.toEqual([]);
  expect(denials.join()).not.toContain("remedy");
});
