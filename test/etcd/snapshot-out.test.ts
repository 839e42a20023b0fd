// @module-tag slow

import { createHash } from "node:crypto";

import { describe, expect, test, vi } from "vitest";

import { etcdError } from "../../etcd/errors.js";
import { UNLIMITED_MEMORY } from "../../etcd/rpc.js";
import { IDLE_MS, MAX_SNAPSHOTS, snapshotService } from "../../etcd/snapshot-service.js";
import { FrozenKeys } from "../../etcd/snapshot/write-revisions.js";
import { SnapshotWriter } from "../../etcd/snapshot/write-snapshot.js";
import { OpKind } from "../../kvraft/internal.js";
import { runToEnd } from "../../runtime/index.js";
import { callOf, etcdStory, type EtcdScene } from "../harness/sim/etcd-story.js";
import { eventually } from "../harness/waiting.js";

/** Returns the mark, the last revision and the rows that etcd would get, with revisions counted from `base`. */
async function exported({ replica }: EtcdScene, base = 0) {
  await replica(0).linearize();
  const frozen = new FrozenKeys(replica(0).store);
  const { mark, versions } = runToEnd(frozen.revisions());
  const rows = Array.from(versions(), ({ revision, key, item }) =>
    item === null ? `${revision - base} delete ${key}` : `${revision - base} ${key}=${item.value as string}`,
  );
  return { mark: mark - base, revision: frozen.revision - base, rows };
}

async function begun({ replica }: EtcdScene): Promise<number> {
  await replica(0).linearize();
  return replica(0).store.revision;
}

describe("the revisions in etcd's file", () => {
  test(
    "are the whole history, with the values before appends",
    etcdStory(async (scene) => {
      const base = await begun(scene);
      const clerk = scene.clerk();
      await clerk.put("b", "1");
      await clerk.put("a", "x");
      await clerk.append("a", "y");
      await clerk.append("a", "z");
      await clerk.delete("b");
      expect(await exported(scene, base)).toEqual({
        mark: 0,
        revision: 5,
        rows: ["1 b=1", "2 a=x", "3 a=xy", "4 a=xyz", "5 delete b"],
      });
    }),
  );

  test(
    "have the delete between two lives of a key",
    etcdStory(async (scene) => {
      const base = await begun(scene);
      const clerk = scene.clerk();
      await clerk.put("a", "1");
      await clerk.delete("a");
      await clerk.put("a", "2");
      await clerk.put("b", "1");
      expect((await exported(scene, base)).rows).toEqual(["1 a=1", "2 delete a", "3 a=2", "4 b=1"]);
    }),
  );

  test(
    "begin at a transaction that writes a key twice, and keep its deletes",
    etcdStory(async (scene) => {
      const base = await begun(scene);
      const clerk = scene.clerk();
      for (const key of ["c", "b", "a"]) await clerk.put(key, "1");
      await clerk.delete("b");
      const ops = [
        [OpKind.put, "a", "2"],
        [OpKind.put, "a", "3"],
        [OpKind.delete, "c"],
      ];
      await scene.replica(0).write([OpKind.transaction, [], ops, []]);
      await clerk.put("a", "4");
      expect(await exported(scene, base)).toEqual({ mark: 5, revision: 6, rows: ["5 a=3", "5 delete c", "6 a=4"] });
    }),
  );

  test(
    "end one revision later if the history lacks the last, so that a watch from there is compacted",
    etcdStory(async (scene) => {
      const base = await begun(scene);
      const clerk = scene.clerk();
      for (const key of ["b", "a", "c"]) await clerk.put(key, "1");
      await clerk.delete("c");
      expect(await exported(scene, base)).toEqual({ mark: 5, revision: 5, rows: ["1 b=1", "2 a=1"] });
    }, 0),
  );
});

describe("Maintenance.Snapshot", () => {
  /** Fills the store, and returns a function that opens a stream on server 0. Its client reads nothing until `read`. */
  async function served(scene: EtcdScene) {
    const clerk = scene.clerk();
    for (let i = 0; i < 4; i++) await clerk.put(`key${i}`, "v".repeat(50_000));
    const service = snapshotService(scene.replica(0));
    return async (changes = {}) => {
      const controller = new AbortController();
      const stream = { messages: [], outcome: undefined, isReading: false, read, cancel };
      const send = (message): boolean => stream.messages.push(message) > 0 && stream.isReading;
      const end = (error): void => void (stream.outcome = error?.message ?? "ok");
      const inbound = service.snapshot({ send, end }, callOf({ signal: controller.signal, ...changes }));
      async function read(): Promise<Buffer> {
        stream.isReading = true;
        inbound.onDrain();
        await eventually(scene.runtime, () => stream.outcome !== undefined);
        return Buffer.concat(stream.messages.map(({ blob }) => blob));
      }
      function cancel(): void {
        controller.abort();
        inbound.onClose();
      }
      inbound.onRequest({});
      inbound.onRequestsEnd();
      await eventually(scene.runtime, () => stream.messages.length > 0 || stream.outcome !== undefined);
      return stream;
    };
  }

  test(
    "reserves memory, waits for its client, and sends the store as it was, with its hash",
    etcdStory(async (scene) => {
      const open = await served(scene);
      const reserveResponse = vi.fn<(bytes: number) => undefined>();
      const stream = await open({ memory: { ...UNLIMITED_MEMORY, reserveResponse } });
      const expected = Buffer.concat([...new SnapshotWriter(scene.replica(0).store, 0).chunks()]);
      await scene.clerk().append("key0", "later");
      await scene.clerk().delete("key3");
      await scene.runtime.clock.sleep(5000);
      expect(stream.messages).toHaveLength(1);
      expect(reserveResponse.mock.calls[0][0]).toBeGreaterThan(0);

      const file = await stream.read();
      expect(stream.outcome).toBe("ok");
      expect(file.equals(expected)).toBe(true);
      expect(stream.messages[0].remainingBytes).toBe(file.length - 32 - stream.messages[0].blob.length);
      expect(stream.messages.at(-1).blob).toEqual(createHash("sha256").update(file.subarray(0, -32)).digest());
    }),
  );

  test(
    "sends a few at a time, and frees the place of one that is cancelled or idle",
    etcdStory(async (scene) => {
      const open = await served(scene);
      const streams = [];
      for (let i = 0; i < MAX_SNAPSHOTS; i++) streams.push(await open());
      expect((await open()).outcome).toContain("already sending 4 snapshots");
      streams[0].cancel();
      expect((await open()).outcome).toBeUndefined();
      expect(streams[0].messages).toHaveLength(1);
      await scene.runtime.clock.sleep(IDLE_MS + 2000);
      expect(streams[1].outcome).toContain("has read nothing");
      expect((await open()).outcome).toBeUndefined();
    }),
  );

  test(
    "ends when the caller's login does, or the store is being replaced",
    etcdStory(async (scene) => {
      const open = await served(scene);
      const login = { confirmation: { isConfirmed: () => true }, check: vi.fn<() => void>() };
      const ofUser = await open({ rights: { ...callOf().rights, login } });
      const ofRoot = await open();
      login.check.mockImplementation(() => {
        throw etcdError("invalidAuthToken");
      });
      await ofUser.read();
      expect(ofUser.outcome).toContain("invalid auth token");

      void scene.replica(0).server.replica.rsm.rebuild.start(async () => null);
      await scene.runtime.clock.sleep(2000);
      expect(ofRoot.outcome).toContain("replaced its state");
    }),
  );
});
