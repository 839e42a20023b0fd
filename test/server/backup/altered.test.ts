// @module-tag slow

import { expect, test } from "vitest";

import { KvraftError } from "../../../runtime/index.js";
import { readParts, writeBackup, type BackupPart } from "../../../server/backup/format.js";
import { restore } from "../../../server/index.js";
import { SimDisk } from "../../../sim/index.js";
import { collect } from "../../harness/backups.js";
import { restoreRuntime } from "../../harness/sim/restores.js";
import { restoreStory } from "../../harness/sim/sharded-backups.js";
import { fill } from "./sharded-store.js";

const STRIDE = 17;

test(
  "a backup that was altered and got new checksums is restored, or refused with an error about the file",
  restoreStory(async (nodes) => {
    const client = await nodes.startStore();
    await fill(client.clerk);
    await client.clerk.lock("job");
    const parts: BackupPart[] = [];
    for await (const part of readParts(client.backup())) parts.push(part);
    await nodes.stop(1, 2, 3);
    const runtime = restoreRuntime(nodes.machines.runtime);
    const options = { dataDir: "/new", nodes: "1=m:1", shardGroups: { east: "1=e:1", west: "1=w:1" }, runtime };
    const outcomes = new Set<string>();
    for (const [i, part] of parts.entries()) {
      for (let at = 0; part.type === "snapshot" && at < part.bytes.length; at += STRIDE) {
        const altered = parts.with(i, { ...part, bytes: part.bytes.with(at, part.bytes[at]! ^ (1 << (at % 8))) });
        const restoring = restore([await collect(writeBackup(altered))], {
          ...options,
          disk: new SimDisk(runtime).mount(),
        });
        outcomes.add(
          await restoring.then(
            () => "restored",
            (error) => (error instanceof KvraftError && /^BACKUP_|^CONFIG$/.test(error.code) ? "refused" : error.stack),
          ),
        );
      }
    }
    expect([...outcomes].sort()).toEqual(["refused", "restored"]);
  }),
);
