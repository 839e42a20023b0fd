// @module-tag slow

// The commands that read a stopped node's directory, on the real disk.

import { join } from "node:path";

import { expect, test } from "vitest";

import { backupFromDirectory, openStore } from "../../server/index.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { collect, contentsOf } from "../harness/backups.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch } from "../harness/process/nodes.js";
import { fixturesOf } from "./checks.js";
import { copyFiles, readFixture, writeFiles } from "./fixture.js";

test.each(fixturesOf("cluster-raft", "cluster-paxos"))(
  "inspect and backup --from-dir read $name, and change nothing",
  async (fixture) => {
    const { clusters, answers } = readFixture(fixture).find(({ name }) => name === "stopped")!;
    const { files, options } = clusters[0]![0]!;
    const dataDir = writeFiles(files, scratch());
    const directory = join(dataDir, "node-1");

    // This is how an operator tells apart the two releases whose version is 0.1.0.
    const { dataFormat } = fixture.release;
    const firstOfFormat = RELEASES.find((release) => release.dataFormat === dataFormat)!;
    const { out } = await kvraft(["inspect", directory]);
    expect(out).toContain(`data format ${dataFormat}, written by release ${firstOfFormat.name}`);

    const kinds = { groups: options.groups, customGroups: Object.keys(answers.items!) };
    const backup = await collect(backupFromDirectory(directory, kinds));
    expect(await contentsOf([backup])).toMatchObject({ "snapshot/many/1": "value 21+", "log/recreated": "second" });
    expect(copyFiles(dataDir)).toEqual(files);
  },
);

// The simulator has no shared stores. The real clock has let the TTLs expire, so this reads other keys.
test.each(fixturesOf("shared"))("$name opens as a shared store", async (fixture) => {
  for (const { clusters } of readFixture(fixture)) {
    const dataDir = writeFiles(clusters[0]![0]!.files, scratch());
    await using owner = await openStore({ dataDir, shared: true });
    await using guest = await openStore({ dataDir, shared: true });
    await guest.append("first/appended", "new");
    expect(await owner.get("first/appended")).toBe("0,1,2,3,4,new");
  }
});
