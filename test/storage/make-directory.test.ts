import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";

import { expect, onTestFinished, test, vi } from "vitest";

import { nodeDisk } from "../../storage/index.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";

test("a private directory that cannot be made leaves the permissions of its existing parent alone", async () => {
  needs("modes");
  const parent = scratch();
  fs.chmodSync(parent, 0o755);
  // This is how /proc refuses a subdirectory.
  const error = Object.assign(new Error("no such file or directory"), { code: "ENOENT" });
  const mkdir = vi.spyOn(fs, "mkdir").mockImplementation((_path, _mode, callback) => callback(error));
  syncBuiltinESMExports();
  onTestFinished(() => {
    mkdir.mockRestore();
    syncBuiltinESMExports();
  });
  await expect(nodeDisk.makeDirectory(join(parent, "data", "node-1"), true)).rejects.toBe(error);
  expect(fs.statSync(parent).mode & 0o777).toBe(0o755);
});
