// @module-tag slow

import { describe, expect, test } from "vitest";

import { readBackup } from "../../../server/backup/format.js";
import { onlineBackup, type BackupRoute } from "../../../server/admin/backup/online.js";
import { IDLE_MS } from "../../../server/backup/protocol.js";
import { EVICTABLE_MS, MAX_CAPTURES } from "../../../server/node/backup/sender.js";
import { ENGINE_NAMES } from "../../../server/config/settings.js";
import type { BackupProgress, KvClient } from "../../../server/index.js";
import { LAST_COPY } from "../../../server/protocol/status.js";
import type { StateMachine } from "../../../service/index.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../../tools/sweep/nodes/machine.js";
import { begin, collect, contentsOf } from "../../harness/backups.js";
import { describeVariants } from "../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../harness/sim/node-story.js";
import { after, connectThrough } from "../../harness/sim/one-address.js";
import { Sum } from "../../harness/sim/sum.js";

/** Small messages make a small store take many pieces. */
const PIECE_BYTES = 8192;
const limits = { maxClientFrameBytes: 2 * PIECE_BYTES };
const DATA = Object.fromEntries(Array.from({ length: 8 }, (_, i) => [`k${i}`, String(i).repeat(5000)]));
/** The preamble, the header, the first group and its first piece. */
const BEGUN = 4;

const capturesOf = (cluster: NodeCluster): number => cluster.running.reduce((sum, node) => sum + node.backups.size, 0);

/** A story about three nodes that hold `DATA`. At its end no capture may be left. */
function story(
  tell: (cluster: NodeCluster, client: KvClient, leader: number) => Promise<void>,
  settings: NodeSettings = {},
  ofNode: () => NodeSettings = () => ({}),
): () => Promise<void> {
  const run = async (cluster: NodeCluster): Promise<void> => {
    await Promise.all(cluster.ids.map((id) => cluster.start(id, ofNode())));
    const client = cluster.connect();
    for (const [key, value] of Object.entries(DATA)) await client.clerk.put(key, value);
    await tell(cluster, client, (await cluster.leader()).id);
    expect(capturesOf(cluster)).toBe(0);
    expect(cluster.failures).toEqual([]);
  };
  return () => withNodes(run, { settings: { limits, ...settings } });
}

/** Slow heartbeats make minutes of virtual time cheap. */
const SLOW: NodeSettings = { heartbeatInterval: 2000, electionTimeout: 6000 };

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test(
    "a client, a follower and a client with one address each get all groups",
    story(
      async (cluster, client, leader) => {
        const follower = cluster.node(after(leader));
        await follower.clerkOf("other").put("o", "1");
        await follower.rsm("sum").submit(42);
        for (const source of [client, follower, connectThrough(cluster, { pick: () => follower.id })]) {
          const progress: BackupProgress[] = [];
          const file = await collect(source.backup({ onProgress: (each) => progress.push(each) }));
          expect([await contentsOf([file]), await contentsOf([file], "other")]).toEqual([DATA, { o: "1" }]);
          const { header, groups } = await readBackup([file]);
          expect(header).toMatchObject({ engine, source: "online" });
          const kinds = Object.fromEntries(groups.map(({ name, kind }) => [name, kind]));
          expect(kinds).toEqual({ kv: "kv", other: "kv", sum: "custom", users: "system" });
          const bytes = groups.reduce((sum, { snapshot }) => sum + snapshot!.length, 0);
          expect(progress.at(-1)).toMatchObject({ bytes });
          expect(progress.every((each) => each.bytes <= each.totalBytes)).toBe(true);
        }
      },
      { engine, groups: ["kv", "other"] },
      () => ({ stateMachines: { sum: new Sum() } }),
    ),
  );

  test(
    "a backup is of one moment, whatever writes, snapshots, leader changes and other backups follow",
    story(
      async (cluster, client, leader) => {
        const first = await begin(client.backup(), BEGUN);
        await client.clerk.deleteRange("k");
        await client.clerk.put("k7", "new");
        const second = await begin(client.backup(), BEGUN - 1);
        await cluster.node(leader).snapshot("kv");
        await client.transferLeadership(after(leader));
        await client.clerk.put("later", "");
        const files = await Promise.all([first.rest(), second.rest()]);
        expect(await Promise.all(files.map((file) => contentsOf([file])))).toEqual([DATA, { k7: "new" }]);
      },
      { engine },
    ),
  );

  test(
    "a leader that is cut off sends no backup, because it may lack acknowledged writes",
    story(
      async (cluster, _, leader) => {
        cluster.isolate(leader);
        const stale = cluster.node(leader).backup({ requestTimeoutMs: 3000 });
        await expect(begin(stale, BEGUN)).rejects.toMatchObject({ code: "UNAVAILABLE" });
      },
      { engine },
    ),
  );
});

test(
  "only an operator may take a backup",
  story(async (cluster, owner) => {
    const web = cluster.connect({ secret: (await owner.users.set("web", { read: [""] }))! });
    const admin = cluster.connect({ secret: (await owner.users.set("admin", { role: "operator" }))! });
    await expect(begin(web.backup(), 1)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
    expect(await contentsOf(admin.backup())).toEqual(DATA);
  }),
);

/** A state of 64 chunks, which counts how many have been encoded. */
class Counting implements StateMachine<null, null> {
  static encoded = 0;
  static open = 0;
  static failAt = -1;
  readonly hasStableSnapshots = true;
  apply = (): null => null;
  query = (): null => null;
  restore(): void {}
  *snapshot(): Generator<Uint8Array> {
    Counting.open++;
    try {
      for (let i = 0; i < 64; i++) {
        if (i === Counting.failAt) throw new Error("broken");
        Counting.encoded++;
        yield new Uint8Array(PIECE_BYTES);
      }
    } finally {
      Counting.open--;
    }
  }
}

test(
  "the leader encodes only what the reader has asked for, and holds no election",
  story(
    async (cluster, client, leader) => {
      const terms = () => Object.values(cluster.node(leader).status().groups).map(({ term }) => term);
      for (const group of Object.keys(cluster.node(leader).status().groups)) await cluster.leader(group);
      const before = terms();
      let bytes = 0;
      for await (const chunk of client.backup()) {
        await cluster.runtime.clock.sleep(20);
        bytes += chunk.length;
        expect(chunk.length).toBeLessThan(PIECE_BYTES + 100);
        // The store comes first.
        expect(Counting.encoded).toBeLessThanOrEqual(Math.max(0, bytes - 40_000) / PIECE_BYTES + 1);
      }
      expect([Counting.encoded, terms()]).toEqual([64, before]);

      const left = await begin(client.backup(), 30);
      expect(Counting.open).toBe(1);
      await left.leave();
      expect(Counting.open).toBe(0);

      Counting.failAt = 9;
      await expect(collect(client.backup())).rejects.toMatchObject({ code: "STATE_MACHINE" });
    },
    {},
    () => ({ stateMachines: { big: new Counting() } }),
  ),
);

test(
  "a slow reader keeps its capture, and one that is gone loses it",
  story(async (cluster, client) => {
    const { clock } = cluster.runtime;
    const gone = await begin(client.backup(), BEGUN);
    const chunks: Uint8Array[] = [];
    for await (const chunk of client.backup()) {
      if ([BEGUN, BEGUN + 1].includes(chunks.push(chunk))) await clock.sleep(IDLE_MS * 0.55);
    }
    expect(await contentsOf(chunks)).toEqual(DATA);
    expect(capturesOf(cluster)).toBe(0);
    await expect(gone.rest()).rejects.toMatchObject({ code: "BACKUP_INTERRUPTED" });
  }, SLOW),
);

test(
  "a node sends a limited number of backups, and stalled ones give way",
  story(async (cluster, client) => {
    const stalled = [];
    for (let i = 0; i < MAX_CAPTURES; i++) stalled.push(await begin(client.backup(), BEGUN));
    await expect(collect(client.backup({ requestTimeoutMs: 500 }))).rejects.toMatchObject({ code: "BUSY" });
    await cluster.runtime.clock.sleep(EVICTABLE_MS);
    expect(await contentsOf(client.backup())).toEqual(DATA);
    const ends = await Promise.allSettled(stalled.map(({ rest }) => rest()));
    expect(ends.map(({ status }) => status)).toEqual(["rejected", "fulfilled", "fulfilled", "fulfilled"]);
  }, SLOW),
);

test(
  "a signal, a timeout or a close ends a backup, also while its reader is idle",
  story(async (cluster, client, leader) => {
    const stop = new AbortController();
    const aborted = await begin(client.backup({ signal: stop.signal }), BEGUN);
    const late = await begin(client.backup({ timeoutMs: 1000 }), BEGUN);
    stop.abort();
    await cluster.runtime.clock.sleep(1100);
    expect(capturesOf(cluster)).toBe(0);
    await expect(aborted.rest()).rejects.toMatchObject({ code: "ABORTED", maybeApplied: false });
    await expect(late.rest()).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: false });
    const own = await begin(cluster.node(leader).backup(), BEGUN);
    await cluster.node(leader).close();
    await expect(own.rest()).rejects.toMatchObject({ code: "STOPPED" });
    await client.close();
    await expect(collect(client.backup())).rejects.toMatchObject({ code: "STOPPED" });
  }),
);

test(
  "a backup fails if its sender dies or restarts, and the next one finds the new leader",
  story(async (cluster, client, leader) => {
    const impatient = await begin(client.backup({ requestTimeoutMs: 1000 }), BEGUN);
    const patient = await begin(client.backup(), BEGUN);
    cluster.crash(leader);
    const next = contentsOf(client.backup());
    await expect(impatient.rest()).rejects.toMatchObject({ code: "BACKUP_INTERRUPTED" });
    expect(await next).toEqual(DATA);
    await cluster.start(leader);
    await expect(patient.rest()).rejects.toMatchObject({ code: "BACKUP_INTERRUPTED" });
  }),
);

test(
  "a sender that installs a leader's snapshot drops its capture",
  story(async (cluster, client, leader) => {
    const backup = await begin(client.backup(), BEGUN);
    cluster.isolate(leader);
    const others = cluster.ids.filter((id) => id !== leader);
    await (await cluster.leader("kv", others)).clerk.put("k", "");
    // A restart drops the entries that a node keeps for lagging followers.
    await cluster.runtime.clock.sleep(500);
    for (const id of others) await cluster.node(id).snapshot("kv");
    for (const id of others) await cluster.node(id).close();
    for (const id of others) cluster.crash(id);
    for (const id of others) await cluster.start(id);
    cluster.rejoin(leader);
    await cluster.until(() => kvOf(cluster, leader).store!.keys === 9);
    await expect(backup.rest()).rejects.toMatchObject({ code: "BACKUP_INTERRUPTED" });
  }),
);

/** Calls the nodes' handlers directly, and lets `filter` replace each call. */
function routeOf(
  cluster: NodeCluster,
  filter: (id: number, call: () => Promise<unknown>) => Promise<unknown>,
): BackupRoute {
  const handlerOf = (id: number, method: string) =>
    cluster.node(id).backups.service.handlers.get(method.split(".")[1]!)!;
  return {
    runtime: cluster.runtime,
    ids: () => cluster.ids,
    fatalError: () => null,
    call: (id, method, args) => filter(id, async () => handlerOf(id, method)(args)) as never,
  };
}

test(
  "lost replies repeat no piece and skip none",
  story(async (cluster, _, leader) => {
    let calls = 0;
    const route = routeOf(cluster, (id, call) => call().then((reply) => (id === leader && ++calls % 2 ? null : reply)));
    expect(await contentsOf(onlineBackup(route))).toEqual(DATA);
  }),
);

test(
  "a bit that flips on the way ends the backup",
  story(async (cluster) => {
    const flipping = (flipped: number) => {
      let pieces = 0;
      return routeOf(cluster, async (_, call) => {
        const reply = await call();
        if (!reply?.value?.bytes) return reply;
        const { bytes, isLast, crc } = reply.value;
        const sent = ++pieces === flipped ? bytes.with(100, bytes[100] ^ 1) : bytes;
        return { ok: true, value: { bytes: sent, isLast, crc } };
      });
    };
    expect(await contentsOf(onlineBackup(flipping(0)))).toEqual(DATA);
    await expect(collect(onlineBackup(flipping(3)))).rejects.toThrow(/has arrived from node \d with a wrong checksum/);
  }),
);

describe("if no node accepts to open a group", () => {
  const refusal = (code: string, message: string, memoryIndex?: number) =>
    ({ ok: false, code, message, leader: null, memoryIndex }) as const;

  /** Takes a backup in which `open` gives the reply to each `Open` request. */
  function backupWith(cluster: NodeCluster, open: (id: number, args: unknown[]) => unknown): Promise<unknown> {
    const real = routeOf(cluster, (_, call) => call());
    const call = async (id: number, method: string, args: unknown[]) =>
      method.endsWith(".Open") ? open(id, args) : real.call(id, method, args);
    return collect(onlineBackup({ ...real, call } as BackupRoute, { requestTimeoutMs: 1000 }));
  }

  test(
    "the backup asks for the memory of nodes without files, the most advanced first",
    story(async (cluster) => {
      const asked: unknown[] = [];
      const backup = backupWith(cluster, (id, [, ...args]) => {
        const [, , isFromMemory] = args;
        if (isFromMemory) asked.push([id, ...args]);
        return refusal("NOT_LEADER", "not the leader", { 1: 5, 2: 9 }[id]);
      });
      await expect(backup).rejects.toThrow("no node has sent its memory");
      expect(asked).toEqual([2, 1].map((id) => [id, "kv", "present", true]));
    }),
  );

  test(
    "the most telling refusal is the error",
    story(async (cluster) => {
      const refusals = [
        refusal("NOT_LEADER", "not the leader"),
        refusal("BUSY", "too many"),
        refusal("BUSY", LAST_COPY),
      ];
      const amongFirst = (count: number) => backupWith(cluster, (id) => refusals[id % count]);
      await expect(amongFirst(1)).rejects.toThrow('group "kv" has no leader within 1000 ms');
      await expect(amongFirst(2)).rejects.toThrow("too many");
      await expect(amongFirst(3)).rejects.toThrow(LAST_COPY);
    }),
  );
});

test(
  "a group that joins a sharded store after the plan fails the backup",
  story(async (cluster) => {
    const role = { hasMap: false, member: ["store", "east"], mapAddress: "", serving: [] };
    const route = routeOf(cluster, async (_, call) => {
      const reply = await call();
      return reply?.value?.term === undefined ? reply : { ok: true, value: { ...reply.value, role } };
    });
    await expect(collect(onlineBackup(route))).rejects.toThrow('group "kv" has become sharded');
  }),
);
