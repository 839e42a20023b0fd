import { describe, expect, test, vi } from "vitest";

import { etcdError } from "../../etcd/errors.js";
import { kvService } from "../../etcd/kv.js";
import type { TxnRequest } from "../../etcd/messages.js";
import type { Replica } from "../../etcd/replica.js";
import type { CallMemory } from "../../etcd/rpc.js";
import type { Branches } from "../../kvraft/internal.js";
import { compare, put, range, remove, restrictedCall, txn } from "../harness/sim/etcd-requests.js";
import { callOf, etcdStory } from "../harness/sim/etcd-story.js";

const call = callOf();
const COMPACTED = "etcdserver: mvcc: required revision has been compacted";
const DENIED = "etcdserver: permission denied";

describe("the KV service", () => {
  test(
    "shares keys, revisions, text and bytes with the Clerk",
    etcdStory(async ({ clerk, replica }) => {
      const kv = kvService(replica(0));
      const native = clerk();
      expect((await kv.put(put("text", "é"), call)).header).toMatchObject({ clusterId: 7, memberId: 1, revision: 2 });
      await kv.put(put("bytes", Uint8Array.of(255)), call);
      expect(await native.get("text")).toBe("é");
      expect((await native.entry("bytes"))?.value).toEqual(Uint8Array.of(255));
      await native.append("text", "!");
      await native.put("é", "x");
      const { header, kvs } = await kvService(replica(1)).range(range("t", { rangeEnd: "\0" }), call);
      expect(header.revision).toBe(5);
      expect(kvs).toEqual([
        { key: "text", value: "é!", createRevision: 2, modRevision: 4, version: 2, lease: 0 },
        { key: "\xc3\xa9", value: "x", createRevision: 5, modRevision: 5, version: 1, lease: 0 },
      ]);
      expect(await kv.deleteRange(remove("\0", "\0"), call)).toMatchObject({ header: { revision: 6 }, deleted: 3 });
      expect(await native.list("")).toMatchObject({ entries: [], revision: 6 });
    }),
  );

  test(
    "gives each step the revision after it, and reads earlier revisions inside a write",
    etcdStory(async ({ replica }) => {
      const kv = kvService(replica(2));
      await kv.put(put("a", "old"), call);
      const steps = [range("b"), txn([put("a", "new"), range("a", { revision: 2 })]), range("a")];
      const { header, responses = [] } = await kv.txn(txn([], steps, compare("a")), call);
      expect(header.revision).toBe(3);
      expect(responses[0]?.responseRange?.header).toEqual({ revision: 2 });
      expect(responses[1]?.responseTxn?.header).toEqual({});
      const old = responses[1]?.responseTxn?.responses?.[1]?.responseRange;
      expect(old).toMatchObject({ header: { revision: 3 }, kvs: [{ value: "old" }], count: 1 });
      expect(responses[2]?.responseRange?.kvs).toMatchObject([{ value: "new" }]);
      const lacksBoth = put("b", "", { ignoreValue: true, lease: 9 });
      await expect(kv.put(lacksBoth, call)).rejects.toThrow("requested lease not found");
      await expect(kv.txn(txn([lacksBoth]), call)).rejects.toThrow("key not found");
    }),
  );

  test(
    "serves a transaction without a leader only if it writes nothing and all its ranges are serializable",
    { tags: "slow" },
    etcdStory(async ({ cluster, replica }) => {
      const kv = kvService(replica(0));
      const stale = range("a", { serializable: true });
      await kv.put(put("a"), call);
      await replica(0).catchUp();
      const write = vi.spyOn(replica(0), "write");
      await kv.txn(txn([txn([range("a")])]), call);
      expect(write).not.toHaveBeenCalled();
      cluster.isolate(0);
      expect(await kv.txn(txn([txn([stale])], [stale]), call)).toMatchObject({ succeeded: true });
      const others = [txn([stale], [txn([range("a")])]), txn([], [], compare("a")), txn([stale], [put("b")])];
      await Promise.all(others.map((each) => expect(kv.txn(each, call)).rejects.toThrow("request timed out")));
    }),
  );

  test(
    "shows a compaction to the next serializable read on the same node",
    etcdStory(async ({ replica }) => {
      for (const i of [0, 1, 2]) {
        const kv = kvService(replica(i));
        await kv.put(put("a"), call);
        await kv.compact({ revision: i + 2, physical: false }, call);
        await expect(kv.range(range("a", { revision: i + 1, serializable: true }), call)).rejects.toThrow(COMPACTED);
      }
      const kv = kvService(replica(2));
      const negative = range("a", { revision: -1 });
      expect((await kv.range(negative, call)).count).toBe(1);
      await expect(kv.txn(txn([negative]), call)).rejects.toThrow(COMPACTED);
      await expect(kv.compact({ revision: -1, physical: false }, call)).rejects.toThrow(COMPACTED);
    }),
  );

  test(
    "says compacted only if a write has not happened",
    etcdStory(async ({ replica }) => {
      const kv = kvService(replica(0));
      for (let i = 0; i < 3; i++) await kv.put(put("large", "x".repeat(1500)), call);
      const lost = [put("a"), txn([range("large", { revision: 2 })])];
      await expect(kv.txn(txn(lost), call)).rejects.toThrow(COMPACTED);
      expect(await kv.txn(txn([range("a")], lost), call)).toMatchObject({
        responses: [{ responseRange: { count: 0 } }],
      });
      // This write pushes the revision that it reads out of the history.
      const evicting = txn([remove("large"), range("large", { revision: 3 })]);
      await expect(kv.txn(evicting, call)).rejects.toThrow("the transaction was applied at revision 5");
    }, 2500),
  );

  test(
    "answers a write's earlier ranges even if a compaction follows at once",
    etcdStory(async ({ replica }) => {
      const kv = kvService(replica(0));
      await kv.put(put("a", "old"), call);
      await replica(0).catchUp();
      vi.spyOn(replica(0), "catchUp").mockImplementationOnce(async () => {
        await kv.compact({ revision: 3, physical: false }, call);
      });
      const { responses } = await kv.txn(txn([range("a", { revision: 2 }), put("a", "new")]), call);
      expect(responses?.[0]?.responseRange?.kvs).toMatchObject([{ value: "old" }]);
    }),
  );

  test(
    "checks the rights for every comparison and step, whether it runs or not",
    etcdStory(async ({ replica }) => {
      const kv = kvService(replica(0));
      const ann = restrictedCall();
      const hidden = (inner: TxnRequest): TxnRequest => txn([put("w")], [txn([], [inner])]);
      const steps = [range("w"), range("r", { rangeEnd: "\0" }), put("r"), put("w1", "", { prevKv: true })];
      const denied = [...steps, remove("r"), remove("w1", "x"), remove("w1", "", true)].map((step) => txn([step]));
      for (const inner of [...denied, txn([], [], compare("w")), txn([], [], compare("r", { rangeEnd: "s" }))]) {
        await expect(kv.txn(hidden(inner), ann)).rejects.toThrow(DENIED);
      }
      await expect(kv.range(range("w"), ann)).rejects.toThrow(DENIED);
      await expect(kv.put(put("w", "", { prevKv: true }), ann)).rejects.toThrow(DENIED);
      await expect(kv.deleteRange(remove("r"), ann)).rejects.toThrow(DENIED);
      await expect(kv.compact({ revision: 1, physical: false }, ann)).rejects.toThrow(DENIED);
      const allowed = txn([range("r"), remove("b", "", true)], [], compare("r"));
      expect((await kv.txn(hidden(allowed), ann)).header.revision).toBe(2);

      const checked: unknown[] = [];
      const bob = restrictedCall({
        checkLease: (right, id, _call, keys) => {
          checked.push([right, id, keys]);
          return Promise.reject(etcdError("permissionDenied"));
        },
      });
      const leased = [put("w1", "", { lease: 5 }), put("w2", "", { lease: 6 }), put("w3", "", { lease: 5 })];
      await expect(kv.txn(hidden(txn(leased)), bob)).rejects.toThrow(DENIED);
      await expect(kv.put(put("w", "", { lease: 7 }), bob)).rejects.toThrow(DENIED);
      expect(checked).toEqual([
        ["write", 5, ["w1", "w3"]],
        ["write", 6, ["w2"]],
        ["write", 7, ["w"]],
      ]);
    }),
  );

  test("refuses a transaction whose ranges hold too many keys together", async () => {
    const view = { items: { countIn: () => 100_000 }, compacted: -1, history: { oldest: 1 }, revision: 1 };
    const store = { size: 100_000, historyBytes: 0, view };
    const read = vi.fn<(txn: Branches) => unknown>(([, steps]) => [
      1,
      true,
      steps.map(() => [1, [], false, store.size]),
    ]);
    const kv = kvService({ store, read, linearize: () => {}, header: () => ({}) } as unknown as Replica);
    const all = (limit: number): TxnRequest => txn(Array(6).fill(range("\0", { rangeEnd: "\0", limit })));
    await kv.txn(all(1000), call);
    expect(read).toHaveBeenCalledTimes(1);
    await expect(kv.txn(all(0), call)).rejects.toThrow("hold 600000 keys (limit: 500000)");
  });

  test(
    "reserves the memory of a large range first, and refers to keys that later writes leave alone",
    { tags: "slow" },
    etcdStory(async ({ replica }) => {
      const kv = kvService(replica(0));
      const keys = Array.from({ length: 300 }, (_, i) => `k${1000 + i}`);
      const putAll = async (value: string): Promise<void> => {
        for (let i = 0; i < keys.length; i += 100) {
          await kv.txn(txn(keys.slice(i, i + 100).map((key) => put(key, value))), call);
        }
      };
      await putAll("old");
      const reserveResponse = vi.fn<CallMemory["reserveResponse"]>();
      const reader = callOf({ memory: { ...call.memory, reserveResponse } });
      const { kvs = [] } = await kv.range(range("k", { rangeEnd: "l" }), reader);
      expect(reserveResponse.mock.calls[0]?.[0]).toBeGreaterThan(8 * keys.length);
      await putAll("new");
      await replica(0).catchUp();
      expect(Array.isArray(kvs)).toBe(false);
      expect(Array.from(kvs, ({ key, value }) => [key, value])).toEqual(keys.map((key) => [key, "old"]));
    }),
  );
});
