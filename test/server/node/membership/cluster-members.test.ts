// @module-tag slow

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import type { NodeAddress } from "../../../../server/index.js";
import { freePorts } from "../../../../tools/launcher/index.js";
import { kvraft } from "../../../harness/process/command-line.js";
import { scratch } from "../../../harness/process/nodes.js";
import { Program, type Json } from "../../../harness/process/processes.js";

const nodesIn = (file: string): NodeAddress[] => (JSON.parse(readFileSync(file, "utf8")) as Json)["nodes"] as never;

test.each([
  { layout: "a cluster", flags: [], folder: "" },
  { layout: "a sharded store", flags: ["--shard-groups", "2"], folder: "g1" },
])("kvraft cluster follows the members of $layout, also in its next run", async ({ flags, folder }) => {
  const dataDir = scratch();
  const directory = join(dataDir, folder);
  const file = join(dataDir, "cluster.json");
  const run = (...args: string[]) => kvraft([...args, "--config", file, "--timeout", "30s"]);
  const start = () => new Program(["cluster", "--port", "0", "--size", "1", "--data-dir", dataDir, ...flags]);
  const isOwn = ({ group = "" }: Json): boolean => group === folder;
  const cluster = start();
  const next = (event: string, id: number) => cluster.event((each) => each["event"] === event && each["id"] === id);
  await cluster.event(({ event }) => event === "ready");
  expect(await run("put", "a/k", "v")).toMatchObject({ code: 0 });

  // Node 2 keeps its data in the cluster's directory, and the learner 3 elsewhere.
  const [second, third] = (await freePorts(2)).map((port, i) => `${i + 2}=127.0.0.1:${port}`) as [string, string];
  const serve = (node: string, dir: string): Program => {
    const nodes = `${node},1=127.0.0.1:${nodesIn(file)[0]!.port}`;
    const own = ["--myid", node.slice(0, 1), "--nodes", nodes, "--data-dir", dir];
    return new Program(["serve", "--join", ...own, "--secret-file", join(dataDir, "secret")]);
  };
  const joiners = [serve(second, directory), serve(third, scratch())];
  await Promise.all(joiners.map((joiner) => joiner.event(({ type }) => type === "ready")));
  expect(await run("member", "add", third, "--learner")).toMatchObject({ code: 0 });
  expect(await run("member", "replace", "1", second)).toMatchObject({ code: 0 });
  await next("removed", 1);
  expect(nodesIn(file).map(({ id }) => id)).toEqual([2, 3]);
  expect(["node-1.json", "node-1"].map((name) => existsSync(join(directory, name)))).toEqual([false, true]);

  await joiners[0]!.kill("SIGTERM");
  process.kill((await next("node", 2))["pid"] as number, "SIGKILL");
  await next("node", 2);
  expect(await run("append", "a/k", "w")).toMatchObject({ code: 0 });
  expect(await cluster.kill("SIGINT")).toBe(0);
  const started = ({ stdout }: Program): unknown[] => {
    const events = stdout
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as Json);
    return events.filter((each) => each["event"] === "node" && isOwn(each)).map(({ id }) => id);
  };
  expect(started(cluster)).toEqual([1, 2, 2]);

  const later = start();
  expect(await later.event(({ event }) => event === "members")).toMatchObject({
    members: [
      { id: 2, isRun: true },
      { id: 3, isRun: false },
    ],
  });
  await later.event(({ event }) => event === "ready");
  expect(await run("get", "a/k")).toMatchObject({ code: 0, out: "vw\n" });
  expect(await later.kill("SIGINT")).toBe(0);
  expect(started(later)).toEqual([2]);
});
