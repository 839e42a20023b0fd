import { expect, onTestFinished, test, vi } from "vitest";

import { diagnose } from "../../storage/diagnosis.js";
import { DiskFailedError, nodeDisk, Reserve } from "../../storage/index.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";

const errorWith = (code: string, path?: string) => Object.assign(new Error(code), { code, path });

test("a denied access names the owner that is in the way", async () => {
  needs("modes");
  const dir = scratch();
  const owner = process.geteuid!();
  const spy = vi.spyOn(process, "geteuid").mockReturnValue(owner + 1);
  onTestFinished(() => spy.mockRestore());
  const error = errorWith("EACCES", `${dir}/node-1/node.json`);
  await diagnose(error);
  expect(new DiskFailedError(dir, error).message).toContain(
    `${dir} belongs to uid ${owner}, and this process runs as uid ${owner + 1}`,
  );
});

test("a file that more space cannot help fails, although the reserve is refilled", async () => {
  const disk = Object.create(nodeDisk);
  const reserve = new Reserve(scratch(), disk);
  onTestFinished(() => reserve.close());
  await reserve.fill(1 << 16);
  disk.open = () => reserve.fill(1 << 16).then(() => Promise.reject(errorWith("EDQUOT")));
  await expect(reserve.disk.open("snapshot", "create")).rejects.toMatchObject({ code: "EDQUOT" });
});
