// Creates the driver as Nitro does: from the module's default export, and the options of a configuration.
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { openStore } from "kvraft/server";
import driver from "kvraft/unstorage";
import { createStorage } from "unstorage";
import { expect, onTestFinished, test } from "vitest";

function configure() {
  const folder = mkdtempSync(join(tmpdir(), "kvraft-"));
  const options = { driver: "kvraft/unstorage", dataDir: join(folder, "data"), prefix: "pages/", ttl: 3600 };
  const storage = createStorage({ driver: driver(options) });
  onTestFinished(async () => {
    await storage.dispose();
    rmSync(folder, { recursive: true });
  });
  return { options, storage };
}

test("a build that never disposes of its driver ends, and shares its items with a server", async () => {
  const { options, storage } = configure();
  const build = `import driver from "kvraft/unstorage"; await driver(${JSON.stringify(options)}).setItem("home", "built");`;
  await storage.setItem("about", "served");
  await promisify(execFile)(process.execPath, ["--input-type=module", "-e", build]);
  expect([await storage.getKeys(), await storage.getItem("home")]).toEqual([["about", "home"], "built"]);
  expect((await storage.getMeta("home")).ttl).toBeGreaterThan(3000);
});

test("the first call opens the store, the next retries a failure, and dispose closes it", async () => {
  const { options, storage } = configure();
  const { dataDir } = options;
  expect(existsSync(dataDir)).toBe(false);
  writeFileSync(dataDir, "not a directory");
  await expect(storage.getItem("home")).rejects.toThrow(dataDir);
  rmSync(dataDir);
  await storage.setItem("home", "html");
  await storage.dispose();

  const alone = await openStore({ dataDir });
  expect(await alone.get("pages/home")).toBe("html");
  await alone.close();
});
