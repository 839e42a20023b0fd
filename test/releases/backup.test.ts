import { join } from "node:path";

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { backupFromDirectory } from "../../server/index.js";
import { collect, contentsOf } from "../harness/backups.js";
import { current, latest } from "./build.js";
import { codeOf, LIMIT, MixedCluster, SECRET } from "./cluster.js";

test.each(ENGINE_NAMES)("the latest release's nodes are backed up from a directory only (%s)", async (engine) => {
  const cluster = await MixedCluster.create({ engine, secret: SECRET });
  const directoryOf = (id: number): string => join(cluster.directory, "data", `node-${id}`);
  await cluster.startWith(latest);
  const client = cluster.clientOf(current);
  await client.clerk.put("k", "v", LIMIT);
  expect(await codeOf(collect(client.backup(LIMIT)))).toBe("BACKUP_UNSUPPORTED");
  expect(await codeOf(collect(backupFromDirectory(directoryOf(1))))).toBe("DIRECTORY_LOCKED");
  await cluster.closeClients();
  await cluster.crash();
  const found = await Promise.all(cluster.ids.map((id) => contentsOf(backupFromDirectory(directoryOf(id)))));
  expect(found.filter(({ k }) => k === "v").length).toBeGreaterThanOrEqual(2);
});
