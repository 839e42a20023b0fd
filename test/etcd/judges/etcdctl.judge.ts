// etcdctl against one cluster. The tests use distinct keys, and run concurrently.
import { afterAll, beforeAll, describe, test } from "vitest";

import { connect, type KvClient } from "../../../server/index.js";
import { byDepth } from "../../harness/runner/depth.js";
import { Child, Cluster, eventually, program, run } from "./harness.js";

const ETCDCTL = program("etcdctl");
const TIMEOUTS = ["--dial-timeout=60s", "--command-timeout=120s", "--keepalive-timeout=60s"];

let cluster: Cluster;
let client: KvClient;

const argsOf = (args: readonly string[]): string[] => [`--endpoints=${cluster.urls.join(",")}`, ...TIMEOUTS, ...args];
const etcdctl = (...args: string[]): Promise<string> => run(ETCDCTL, argsOf(args));
const spawnEtcdctl = (...args: string[]): Child => new Child(ETCDCTL, argsOf(args));
const json = async <T>(...args: string[]): Promise<T> => JSON.parse(await etcdctl(...args, "-w", "json")) as T;

/** Resolves once this many keys have the prefix. Each holder or waiter of a lock has one. */
async function keysReach(prefix: string, count: number): Promise<void> {
  await eventually(`${prefix} has ${count} keys`, async () => {
    return (await json<{ count?: number }>("get", "--prefix", prefix)).count === count;
  });
}

beforeAll(async () => {
  cluster = await Cluster.start({ isMixed: true });
  client = connect({ nodes: cluster.nodes, connectTimeoutMs: 60_000 });
});

afterAll(async () => {
  await client?.close();
  await cluster?.stop();
});

describe.concurrent("etcdctl", () => {
  // Its verdict depends on the speed of the machine, so only errors count. It writes 150 keys a second for a minute, or
  // until SIGINT.
  test("check perf has no failed request", async ({ expect }) => {
    const check = spawnEtcdctl("check", "perf");
    const enough = byDepth(600, Infinity);
    const written = { key: btoa("/etcdctl-check-perf/"), range_end: btoa("/etcdctl-check-perf0"), count_only: true };
    await eventually("the check has written enough, or has ended", async () => {
      return (
        !check.isRunning || Number((await cluster.call<{ count?: string }>(1, "kv/range", written)).count) >= enough
      );
    });
    await check.kill("SIGINT");
    expect(check.stdout, check.stderr).toMatch(/Throughput.* \d+ writes\/s/);
    expect(check.stdout).not.toMatch(/error/i);
    expect(await etcdctl("get", "--prefix", "/etcdctl-check-perf/")).toBe("");
  });

  test("put, get and del", async ({ expect }) => {
    const { header } = await json<{ header: { revision: number } }>("put", "kv/a", "1");
    expect(await etcdctl("put", "kv/b", "2")).toBe("OK\n");
    expect(await etcdctl("put", "kv/a", "3", "--prev-kv")).toBe("OK\nkv/a\n1\n");
    expect(await etcdctl("get", "--prefix", "kv/")).toBe("kv/a\n3\nkv/b\n2\n");
    expect(await etcdctl("get", "--prefix", "kv/", "--order=DESCEND", "--limit=1")).toBe("kv/b\n2\n");
    expect(await etcdctl("get", "--prefix", "kv/", `--rev=${header.revision}`)).toBe("kv/a\n1\n");
    expect(await etcdctl("del", "--prefix", "kv/")).toBe("2\n");
    expect(await etcdctl("get", "kv/a")).toBe("");
  });

  test("shares its keys with the Clerk", async ({ expect }) => {
    await etcdctl("put", "shared/ü", "from etcdctl");
    expect(await client.clerk.get("shared/ü")).toBe("from etcdctl");
    await client.clerk.put("shared/ü", "from the Clerk");
    expect(await etcdctl("get", "shared/ü", "--print-value-only")).toBe("from the Clerk\n");
  });

  test("txn", async ({ expect }) => {
    const input = 'value("txn/a") = "old"\n\nput txn/a new\n\nget txn/a\n\n';
    await etcdctl("put", "txn/a", "old");
    expect(await run(ETCDCTL, argsOf(["txn"]), { input })).toBe("SUCCESS\n\nOK\n");
    expect(await run(ETCDCTL, argsOf(["txn"]), { input })).toBe("FAILURE\n\ntxn/a\nnew\n");
  });

  test("watch", async ({ expect }) => {
    const { header } = await json<{ header: { revision: number } }>("put", "watch/a", "1");
    const watch = spawnEtcdctl("watch", "--prefix", "watch/", `--rev=${header.revision}`);
    await watch.prints("PUT\nwatch/a\n1\n");
    await etcdctl("put", "watch/b", "2");
    await etcdctl("del", "watch/a");
    await watch.prints("DELETE\nwatch/a\n\n");
    await watch.kill();
    expect(watch.stdout).toBe("PUT\nwatch/a\n1\nPUT\nwatch/b\n2\nDELETE\nwatch/a\n\n");
  });

  const grant = async (ttl: number): Promise<string> =>
    (await etcdctl("lease", "grant", String(ttl))).split(" ")[1] as string;

  test("lease grant, keep-alive, timetolive, list and revoke", async ({ expect }) => {
    const id = await grant(900);
    await etcdctl("put", "lease/a", "1", `--lease=${id}`);
    expect(await etcdctl("lease", "keep-alive", "--once", id)).toBe(`lease ${id} keepalived with TTL(900)\n`);
    expect(await etcdctl("lease", "timetolive", "--keys", id)).toMatch(
      /granted with TTL\(900s\), remaining\(\d{3}s\), attached keys\(\[lease\/a\]\)/,
    );
    expect(await etcdctl("lease", "list")).toContain(id);
    await etcdctl("lease", "revoke", id);
    expect(await etcdctl("get", "lease/a")).toBe("");
    expect(await etcdctl("lease", "timetolive", id)).toContain("already expired");
  });

  test("a key expires with its lease", async () => {
    await eventually("a key is put before its lease expires", async () =>
      etcdctl("put", "expires", "1", `--lease=${await grant(3)}`),
    );
    await eventually("the key is gone", async () => (await etcdctl("get", "expires")) === "");
  });

  test("lock waits for the holder", async ({ expect }) => {
    const holder = spawnEtcdctl("lock", "--ttl=600", "mutex");
    await holder.prints("mutex/");
    const waiter = spawnEtcdctl("lock", "--ttl=600", "mutex", "echo", "acquired");
    await keysReach("mutex/", 2);
    expect(waiter.stdout).toBe("");
    await holder.kill("SIGINT");
    expect([await waiter.ended, waiter.stdout]).toEqual([0, "acquired\n"]);
  });

  test("lock excludes clerk.lock", async ({ expect }) => {
    const holder = spawnEtcdctl("lock", "--ttl=600", "locks/first");
    await holder.prints("locks/first/");
    let isAcquired = false;
    const acquiring = client.clerk.withLock("first", { ttlMs: 600_000 }, () => void (isAcquired = true));
    await keysReach("locks/first/", 2);
    expect(isAcquired).toBe(false);
    await holder.kill("SIGINT");
    await acquiring;
  });

  test("clerk.lock excludes lock", async ({ expect }) => {
    const lock = await client.clerk.lock("second", { ttlMs: 600_000 });
    const waiter = spawnEtcdctl("lock", "--ttl=600", "locks/second", "echo", "acquired");
    await keysReach("locks/second/", 2);
    expect(waiter.stdout).toBe("");
    await lock.release();
    expect([await waiter.ended, waiter.stdout]).toEqual([0, "acquired\n"]);
  });

  test("elect", async ({ expect }) => {
    const first = spawnEtcdctl("elect", "election", "alice");
    await first.prints("alice");
    const observer = spawnEtcdctl("elect", "--listen", "election");
    await observer.prints("alice");
    const second = spawnEtcdctl("elect", "election", "bob");
    await keysReach("election/", 2);
    expect(second.stdout).toBe("");
    await first.kill("SIGINT");
    await Promise.all([second.prints("bob"), observer.prints("bob")]);
    await Promise.all([second.kill(), observer.kill()]);
  });

  test("member list names every node's URL", async ({ expect }) => {
    const urls = await eventually("three members have a URL", async () => {
      const { members } = await json<{ members: { clientURLs?: string[] }[] }>("member", "list");
      const known = members.flatMap(({ clientURLs = [] }) => clientURLs);
      return known.length >= 3 && known;
    });
    expect(urls.sort()).toEqual(cluster.urls.toSorted());
  });

  test("endpoint hashkv agrees across the nodes", async ({ expect }) => {
    const hashesAfter = async (value: string): Promise<string[]> => {
      const { header } = await json<{ header: { revision: number } }>("put", "hash/a", value);
      return eventually("three members have a URL", async () => {
        const lines = (await etcdctl("endpoint", "hashkv", "--cluster", `--rev=${header.revision}`)).trim().split("\n");
        return lines.length === 3 && lines.map((line) => line.split(", ")[1]!);
      });
    };
    const first = await hashesAfter("1");
    const second = await hashesAfter("2");
    expect([new Set(first).size, new Set(second).size]).toEqual([1, 1]);
    expect(first).not.toEqual(second);
  });

  test("endpoint status shows one leader, and endpoint health succeeds", async ({ expect }) => {
    const rows = await eventually("one endpoint is the leader", async () => {
      const cells = (await etcdctl("endpoint", "status"))
        .trim()
        .split("\n")
        .map((line) => line.split(", "));
      return cells.filter((row) => row[4] === "true").length === 1 && cells;
    });
    expect(rows.map(([endpoint]) => endpoint)).toEqual(cluster.urls);
    expect(rows.map((row) => row[2])).toEqual(["3.5.30", "3.6.9", "3.6.9"]);
    expect(new Set(rows.map(([, id]) => id)).size).toBe(3);
    await etcdctl("endpoint", "health");
    expect((await etcdctl("endpoint", "status", "--cluster")).trim().split("\n")).toHaveLength(3);
  });
});
