import { expect, test } from "vitest";

import { KvraftError } from "../../../runtime/index.js";
import { FullDisks } from "../../../tools/sweep/invariants/full-disks.js";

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
