// @module-tag slow

// Follows start.md, members.md and backup.md of docs/operate on real processes, and compares the output that they show.

import { chmodSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { gunzipSync, gzipSync } from "node:zlib";

import { expect, test } from "vitest";

import { Exit } from "../../tools/cli/outside.js";
import { bare, blocksOf, readText, ROOT, tableOf } from "../harness/documents.js";
import { Machines, sectionsOf, type Step } from "./printed-machines.js";

const START = sectionsOf("start.md");
const MEMBERS = sectionsOf("members.md");
const BACKUP = sectionsOf("backup.md");

const ONE_NODE = START["One node"].configuration!;
const THREE_NODES = START["From one node to three"].configuration!;
const [createSecret, serveAlone, putAndGet] = START["One node"].steps;
const [serveOthers, serveAgain, addOthers, listAndGet] = START["From one node to three"].steps;
const [serveFourth, addFourth] = MEMBERS["Adding a node"].steps;

const THREE = [1, 2, 3];
const JOIN = /^ *"join".*\n/m;
const NODES = /"nodes": \[[^\]]*\],\n/;
const GET: Step = { commands: "npx kvraft get greeting --config node1.json", output: "hello" };

/** Starts nodes of the cluster of three, each with its printed command. */
async function serve(machines: Machines, ids: number[]): Promise<void> {
  const lines = [serveAgain.commands, ...serveOthers.commands.split("\n")];
  await Promise.all(ids.map((id) => machines.serve(id, { commands: lines[id - 1] })));
}

/** Follows the section "One node". */
async function startOneNode(): Promise<Machines> {
  const machines = await Machines.create();
  machines.configure(1, ONE_NODE);
  await machines.run(createSecret);
  await machines.serve(1, serveAlone);
  await machines.untilWell(0);
  await machines.run(putAndGet);
  return machines;
}

function expectPrivate(path: string): void {
  expect(statSync(path).mode & 0o077, path).toBe(0);
}

test("each block of commands is run below, except those for the fixed ports of `kvraft cluster`", () => {
  const sections = Object.entries({ ...START, ...MEMBERS, ...BACKUP });
  expect(Object.fromEntries(sections.map(([heading, { steps }]) => [heading, steps.length]))).toEqual({
    "One node": 3,
    "From one node to three": 4,
    "On one machine": 1,
    "Adding a node": 2,
    "Removing a node": 1,
    "How many voters may fail": 1,
    "With `kvraft cluster`": 1,
    Backup: 1,
    "Through a pipe": 2,
    Restore: 4,
    "Testing a backup": 1,
  });
});

test("no command ends with a comment, which an interactive zsh would pass as arguments", () => {
  const pages = readdirSync(`${ROOT}docs/operate`).filter((name) => name.endsWith(".md"));
  const blocks = pages.flatMap((page) => blocksOf(readText(`docs/operate/${page}`)));
  const lines = blocks.filter(({ language }) => language === "bash").flatMap(({ code }) => code.split("\n"));
  expect(lines.filter((line) => /\S +#/.test(line))).toEqual([]);
});

test("the secret is private, and a second run of its commands leaves it unchanged", async () => {
  const machines = await Machines.create();
  const file = machines.pathOn(1, "etc/kvraft/secret");
  await machines.run(createSecret);
  expectPrivate(file);
  const secret = readFileSync(file, "utf8");

  expect(await machines.type(1, createSecret.commands).ended).not.toBe(0);
  expect(readFileSync(file, "utf8")).toBe(secret);
});

test("one node grows to three, which keep a key through restarts, the loss of any node and changes of members", async () => {
  const machines = await startOneNode();
  for (const id of [2, 3]) {
    machines.copy("etc/kvraft", id);
    machines.configure(id, THREE_NODES);
  }
  await serve(machines, [2, 3]);
  const refused = machines.type(1, addOthers.commands.split("\n")[0]);
  expect(await refused.ended).toBe(Exit.refused);
  expect(refused.stderr).toMatch(/node 1 would begin a new cluster .* --join --nodes 1=\S+,2=\S+, and repeat/);

  machines.configure(1, ONE_NODE.replace(NODES, NODES.exec(THREE_NODES)![0] + JOIN.exec(THREE_NODES)![0]));
  expect(await machines.stop(1)).toBe(Exit.ok);
  await serve(machines, [1]);
  await machines.run(addOthers);
  await machines.untilWell(1);
  await machines.run(listAndGet);

  await Promise.all(THREE.map((id) => machines.stop(id)));
  await serve(machines, THREE);
  await machines.untilWell(1);
  for (const id of THREE) {
    await machines.stop(id, "SIGKILL");
    await machines.untilWell(0);
    await machines.run(GET);
    await machines.run({ commands: "npx kvraft increment losses --config node1.json", output: String(id) });
    await serve(machines, [id]);
    await machines.untilWell(1);
  }

  machines.copy("etc/kvraft", 4);
  await machines.serve(4, serveFourth);
  await machines.run(addFourth);
  await machines.run(MEMBERS["Removing a node"].steps[0]);
  expect(await machines.nodeOn(2).ended).toBe(Exit.removed);
  await machines.untilWell(1);
  await machines.run(MEMBERS["How many voters may fail"].steps[0]);
  await machines.run(GET);
});

test("three nodes begin together, and a fourth replaces one", async () => {
  const machines = await Machines.create();
  await machines.run(createSecret);
  for (const id of [2, 3, 4]) machines.copy("etc/kvraft", id);
  for (const id of THREE) machines.configure(id, THREE_NODES.replace(JOIN, ""));
  await serve(machines, THREE);
  await machines.untilWell(1);
  await machines.run(putAndGet);

  const [[replace]] = tableOf(readText("docs/operate/members.md"), "command");
  await machines.serve(4, serveFourth);
  await machines.run({ commands: `${bare(replace)} --config node1.json` });
  await machines.untilWell(1);
  await machines.run(MEMBERS["How many voters may fail"].steps[0]);
});

/** Follows steps 3 to 5 of "Restore", after the first machine's node has stopped. */
async function expectRestoredClusterToServe(machines: Machines): Promise<void> {
  renameSync(machines.pathOn(1, "var/lib/kvraft"), machines.pathOn(1, "old-data"));
  const { steps, text } = BACKUP["Restore"];
  const [, copyIntoPlace, verify, readKey] = steps;
  for (const id of [2, 3]) {
    machines.copy("etc/kvraft", id);
    machines.copy(`restored/node-${id}`, id);
  }
  for (const id of THREE) {
    expectPrivate(machines.pathOn(1, `restored/node-${id}`));
    expect(await machines.type(id, copyIntoPlace.commands.replace("node-1", `node-${id}`)).ended).toBe(0);
    machines.configure(id, THREE_NODES);
  }
  await serve(machines, THREE);
  await machines.untilWell(1);
  const lastLine = (await machines.run(verify)).trim().split("\n").at(-1);
  expect(text).toContain(`"${lastLine}"`);
  await machines.run(readKey);
}

test("a backup is private, passes a trial, and restores a cluster", async () => {
  const machines = await startOneNode();
  await machines.run(BACKUP["Backup"].steps[0]);
  expectPrivate(machines.pathOn(1, "kv.backup"));
  await machines.run(BACKUP["Testing a backup"].steps[0]);
  await machines.stop(1);
  await machines.run(BACKUP["Restore"].steps[0]);
  await expectRestoredClusterToServe(machines);
});

test("a piped backup is private, is not replaced by one that fails, and restores a cluster only if it is whole", async () => {
  const [save, restore] = BACKUP["Through a pipe"].steps;
  const machines = await startOneNode();
  const file = machines.pathOn(1, "kv.backup.gz");
  for (const earlier of [file, `${file}.part`]) {
    writeFileSync(earlier, "an earlier file that everyone can read");
    chmodSync(earlier, 0o644);
  }
  await machines.run({ commands: `set -o noclobber\n${save.commands}` });
  expectPrivate(file);
  const whole = readFileSync(file);

  await machines.stop(1);
  expect(await machines.type(1, save.commands).ended).toBe(Exit.unavailable);
  expect(readFileSync(file)).toEqual(whole);

  // If a backup breaks off, gzip still makes a valid archive of its beginning.
  writeFileSync(file, gzipSync(gunzipSync(whole).subarray(0, -1)));
  const refused = machines.type(1, restore.commands);
  expect(await refused.ended).not.toBe(Exit.ok);
  expect(refused.stderr).toContain("BACKUP_TRUNCATED");

  writeFileSync(file, whole);
  await machines.run(restore);
  await expectRestoredClusterToServe(machines);
});
