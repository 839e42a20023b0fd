// etcd3gw is OpenStack's client of the JSON gateway. It parses each HTTP chunk of a watch as one message.
import { join } from "node:path";

import { beforeAll, expect, test } from "vitest";

import { Cluster, run, startEtcd } from "./harness.js";
import { pythonWith } from "./programs.js";

const python = pythonWith("etcd3gw");
const SCRIPT = join(import.meta.dirname, "etcd3gw-calls.py");

let ours: string;
let theirs: string;

beforeAll(async () => {
  ours = (await Cluster.start({ size: 1 })).urlOf(1);
  theirs = (await startEtcd()).url;
});

async function resultsOf(url: string, ...steps: string[]): Promise<Record<string, unknown>> {
  return JSON.parse(await run(python, [SCRIPT, new URL(url).port, ...steps]));
}

test("keys, leases and locks work as with etcd", async () => {
  const results = await resultsOf(ours, "keys", "lease", "lock");
  expect(results).toEqual(await resultsOf(theirs, "keys", "lease", "lock"));
  expect(results).toMatchObject({ lease: { refresh: 600 }, lock: [true, false, true, true] });
});

test("a watch that resumes gets every event", async () => {
  const watch = Array.from({ length: 100 }, (_, i) => `hosts/${i}`);
  expect(await resultsOf(ours, "watch")).toEqual({ watch });
});

test("a watch gets a revision that the node encodes in several slices", async () => {
  expect(await resultsOf(ours, "large_event")).toEqual({ large_event: new Array(6).fill(100_000) });
});
