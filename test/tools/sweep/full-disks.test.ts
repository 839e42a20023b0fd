// @module-tag quick

import { expect, test } from "vitest";

import { KvStore, OpKind } from "../../../kvraft/internal.js";
import { KvraftError } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { FullDisks } from "../../../tools/sweep/invariants/full-disks.js";
import { Histories } from "../../../tools/sweep/invariants/histories.js";

const refusal = (whose: string) => new KvraftError("DISK_FULL", `the ${whose} full, so this write was refused`);

test("DISK_FULL is correct only if each disk that it names was full during the call, or a second before", () => {
  const disks = new FullDisks();
  const fault = { kind: "diskFull", server: 1, atMs: 0, forMs: 5000 } as const;
  expect(disks.explains(refusal("disk of node 1 is"), 0)).toBe(false);

  disks.faultBegan({ type: "faultBegan", seq: 1, atMs: 0, number: 0, fault, servers: [1] });
  expect(disks.explains(refusal("disk of node 1 is"), 4000)).toBe(true);
  expect(disks.explains(refusal("disk of node 2 is"), 4000)).toBe(false);
  expect(disks.explains(refusal("disks of nodes 1, 2 are"), 4000)).toBe(false);
  expect(disks.explains(new KvraftError("DISK_FAILED", "the disk of node 1 is full"), 4000)).toBe(false);

  disks.faultEnded({ type: "faultEnded", seq: 2, atMs: 5000, number: 0, fault });
  expect(disks.explains(refusal("disk of node 1 is"), 6000)).toBe(true);
  expect(disks.explains(refusal("disk of node 1 is"), 6001)).toBe(false);
});

test.each([
  { fullServer: 1, snapshotIndex: 2, failures: 0 },
  { fullServer: 0, snapshotIndex: 2, failures: 1 },
  { fullServer: 1, snapshotIndex: 1, failures: 1 },
])("a history may begin late only at the snapshot of a node whose disk was full: %o", async (story) => {
  const whole = new KvStore();
  const restored = new KvStore();
  const failures: string[] = [];
  const histories = new Histories(
    (server) => (server === 0 ? whole : restored),
    (message) => failures.push(message),
  );
  histories.faultBegan({ fault: { kind: "diskFull" }, servers: [story.fullServer] } as never);
  for (const index of [1, 2]) {
    whole.apply([OpKind.put, "k", `${index}`], { rules: 4, limits: { ...NO_LIMITS, historyBytes: 1e5 } });
    histories.applied({ server: 0, index } as never);
  }
  histories.snapshotTaken({ server: 1, index: story.snapshotIndex } as never);
  await restored.restore(whole.snapshotWith(0));

  for (const server of [0, 1]) histories.compare(server, "the end");
  expect(failures).toHaveLength(story.failures);
});
