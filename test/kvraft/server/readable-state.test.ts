// @module-tag slow
// Every kind of reader waits for a readable state in `StateAccess.whenReadable`.
import { afterEach, expect, test, vi } from "vitest";

import { Replica } from "../../../etcd/replica.js";
import { makeRaft } from "../../../raft/index.js";
import { StateAccess } from "../../../service/server/state-access.js";
import { deletes, fill, SMALL, withServer } from "./pausing-server.js";

afterEach(() => vi.restoreAllMocks());

test.each([
  ["a client's read", ({ reader, revision }) => reader.list("f0/", { at: revision })],
  ["a snapshot", ({ server }) => server.snapshot()],
  ["an etcd transaction", ({ replica }) => replica.read([[], [], []])],
  ["a short read of the etcd port", ({ replica }) => replica.whenReadable(() => null)],
  ["Rsm.read", ({ server }) => server.read(() => null)],
])("%s waits for a paused entry in whenReadable", (_, read) =>
  withServer(makeRaft, SMALL, async ({ clerk, paused, runtime, server }) => {
    const reader = clerk();
    const replica = new Replica({ server, client: null as never, runtime, clusterId: () => 7, memberId: 1 });
    await fill(reader, 10, 100);
    await reader.get("f0/0");
    const { revision } = server.status();
    const deleted = clerk().compare([], deletes(10));
    await paused();
    // An entry can begin just after a read barrier, so the barrier must not be what holds the reader.
    vi.spyOn(server.raft, "readBarrier").mockResolvedValue();
    const waits = vi.spyOn(StateAccess.prototype, "whenReadable").mock;
    await read({ reader, replica, revision, server });
    expect([server.access.isReadable, server.store.size]).toEqual([true, 0]);
    // Background work passes no limits at first. A reader that has waited comes back with the same callback.
    const callbacks = waits.calls.map(([callback]) => callback);
    const [first] = waits.calls.find(([callback, limits], i) => limits && callbacks.indexOf(callback) === i);
    expect(callbacks.filter((callback) => callback === first)).toHaveLength(2);
    await deleted;
    replica.close();
  }),
);

test("a readable state is read at once, without a promise", () => {
  expect(new StateAccess(() => null).whenReadable(() => 7, {})).toBe(7);
});
