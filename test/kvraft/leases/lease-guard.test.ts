import { expect, test } from "vitest";

import { isWriteOp } from "../../../kvraft/command-checks.js";
import { touchedByWrite } from "../../../kvraft/command-table.js";
import { KvStore, OpKind, QueryKind, type WriteOp } from "../../../kvraft/internal.js";
import { withLeases, withOwners } from "../../../kvraft/server/lease-guard.js";
import type { Caller } from "../../../labrpc/index.js";
import { NO_LIMITS } from "../../../service/internal.js";

const BY = { rules: 2, limits: NO_LIMITS };
const RIGHTS: Record<string, string[]> = { a: ["a/", "z/", "é/", "\uffee/", "\ud83d"], b: ["b/"] };
const [A, B] = ["a", "b"].map((name) => ({ role: "client", name })) as [Caller, Caller];
const KEEP = [QueryKind.renewLease, 7] as const;
const FOREIGN: unknown = expect.stringContaining("has a key that the caller may not write");

/** A store in which user "a" has opened lease 7. */
function scene() {
  const store = new KvStore();
  const state = { checks: 0, isCurrent: true };
  const writablePrefix = (name: string, key: string) => RIGHTS[name]?.find((prefix) => key.startsWith(prefix));
  const command = ({ name }: Caller, op: WriteOp): string | null => {
    state.checks++;
    return touchedByWrite(op).write.find((key) => writablePrefix(name, key) === undefined) ?? null;
  };
  const guard = withLeases({ command, query: () => null, writablePrefix }, store, () => state.isCurrent);
  store.apply(withOwners([[OpKind.grant, 7, 1000]], A)[0]!, BY);
  return { store, state, guard };
}

test("a keep-alive takes one check for each prefix, and still finds a single foreign key", () => {
  const { store, state, guard } = scene();
  for (let i = 0; i < 1000; i++) store.apply([OpKind.put, `${"az"[i % 2]}/${i}`, "", 7], BY);
  expect([guard.query(A, KEEP), state.checks]).toEqual([null, 2]);
  expect(guard.query(B, KEEP)).toEqual(FOREIGN);
  store.apply([OpKind.put, "m", "", 7], BY);
  expect([guard.query(A, KEEP), guard.command(A, [OpKind.revoke, 7])]).toEqual([FOREIGN, FOREIGN]);
});

test("prefixes that are not ASCII cover their keys, and no others", () => {
  const { store, state, guard } = scene();
  for (const key of ["é/1", "é/2", "\uffee/1", "\uffee/2", "😀", "😁"]) store.apply([OpKind.put, key, "", 7], BY);
  expect([guard.query(A, KEEP), state.checks]).toEqual([null, 4]);
  store.apply([OpKind.put, "\ufffd", "", 7], BY);
  expect(guard.query(A, KEEP)).toEqual(FOREIGN);
});

test("the owner of a lease survives a renewal and a snapshot, and no client can name one", async () => {
  const { store, guard } = scene();
  store.apply([OpKind.checkpoint, 1, 0, [7]] as never, BY);
  await store.restore(Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk)));
  expect(guard.command(B, [OpKind.put, "b/1", "", 7])).toContain("opened this lease");
  expect(guard.command(B, [OpKind.putIf, "b/1", "", 0, 7])).toContain("opened this lease");
  expect(guard.command(A, [OpKind.put, "a/1", "", 7])).toBeNull();
  expect(isWriteOp([OpKind.grant, 8, 1000, "a"])).toBe(false);
});

test("attaching a key to a dedicated lease takes the right to the key that it has", () => {
  const { store, state, guard } = scene();
  store.apply([OpKind.putFor, "a/lock", "", 8, 1000], BY);
  const attach = [OpKind.put, "b/1", "", 8] as const;
  const ops: WriteOp[] = [attach, [OpKind.putIf, "b/1", "", 0, 8], [OpKind.transaction, [], [], [attach]]];
  expect(ops.map((op) => guard.command(B, op))).toEqual([FOREIGN, FOREIGN, FOREIGN]);
  state.checks = 0;
  const puts = Array.from({ length: 10 }, (_, i) => [OpKind.put, `z/${i}`, "", 8] as const);
  expect([guard.command(A, [OpKind.transaction, [], puts, []]), state.checks]).toEqual([null, 2]);
});

test("only a caller with every right names the owner of an etcd lease", () => {
  const grant = [OpKind.etcdGrant, 8, 1000, "b"] as const;
  expect(withOwners([grant], A)).toEqual([[OpKind.etcdGrant, 8, 1000, "a"]]);
  expect(withOwners([grant], { role: "node", name: "1" })).toEqual([grant]);
});

test("a leader that has not caught up authorizes nothing that depends on a lease", () => {
  const { state, guard } = scene();
  state.isCurrent = false;
  const attach = [OpKind.put, "b/1", "", 7] as const;
  const ops: WriteOp[] = [[OpKind.revoke, 7], attach, [OpKind.transaction, [], [], [attach]], [OpKind.put, "b/1", ""]];
  expect(ops.map((op) => guard.isReady?.(B, [op]))).toEqual([false, false, false, true]);
  expect([KEEP, "b/1"].map((query) => guard.isReady?.(B, [], [query]))).toEqual([false, true]);
});
