import { expect, test } from "vitest";

import { makeClerk as makeShippedClerk, Persister, Network, Server, simulate, startKVServer } from "../../../index.js";
import { lastApplied } from "../../../tools/visualizer/page/panels/applied.js";
import { Run } from "../../../tools/visualizer/page/run.js";
import { ClerkLink } from "../../../tools/labs/clusters/clerk-link.js";
import { defaultPoints, pointsOf } from "../../../tools/labs/grading/points.js";
import type { Lab } from "../../../tools/labs/lab.js";
import { recordOf } from "../../../tools/labs/reports/recording.js";
import { explain, messageOf } from "../../../tools/labs/report.js";
import { runTest } from "../../../tools/labs/run.js";
import type { Subject } from "../../../tools/labs/subject.js";
import { ENGINES, RAFT } from "../../../tools/labs/subjects.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { firstFailure } from "./explained.js";

const WARM_UP = SUITES["3A"].tests[0]!;

/** Fails the first test of 3A, with a clerk that appends to a missing key as `undefined + value` does. */
async function failWarmUp(subject: Subject) {
  const makeClerk: Subject["makeClerk"] = (...args) => {
    const clerk = subject.makeClerk(...args);
    return {
      get: (key) => clerk.get(key),
      put: (key, value) => clerk.put(key, value),
      append: (key, value) => clerk.append(key, `undefined${value}`),
    };
  };
  let lab: Lab | undefined;
  const run = runTest(WARM_UP, { ...subject, makeClerk }, { seed: SEED, time: "virtual", onLab: (its) => (lab = its) });
  const error = await run.catch((thrown: unknown) => thrown);
  const journal = lab!.journal!;
  return { message: messageOf(error), journal, report: explain(error, [], journal).join("\n") };
}

test.each(ENGINES)("the report and the page have each server's applied index on $name", async (engine) => {
  const servers: ReturnType<typeof startKVServer>[] = [];
  const { report, journal } = await failWarmUp({
    ...engine,
    startKVServer: (options) =>
      (servers[options.me] = startKVServer({ ...options, engine: (log) => engine.make(log) })),
  });
  const applied = servers.map((server) => server.status().lastApplied);
  expect([...report.matchAll(/up to index (\d+)/g)].map(([, index]) => Number(index))).toEqual(applied);
  const run = new Run(recordOf(journal, { title: "", seed: SEED, replay: "", text: "" }));
  expect(lastApplied(run, run.length).map((events) => run.b[events.at(-1)!])).toEqual(applied);
});

test("the report names the rule, the client, the request and the operation", async () => {
  const { message, report } = await failWarmUp(RAFT);
  expect(message).toBe('get(b) returned "undefined2", expected "2": append takes a missing key for ""');
  expect(report).toMatch(
    /\{clientId: \d+, requestId: 2, op: "append", key: "b", value: "undefined2"\} +⇒ \{status: "ok"/,
  );
  expect(report).toContain('{op: "get", key: "b"}  ⇒ {status: "ok", results: [["undefined2", 1]]}');
});

test("the requests of a scripted clerk have named fields too", async () => {
  const lines = await simulate({ seed: SEED }, async (runtime) => {
    const network = new Network(runtime);
    const servers = [network.makeEnd("end", "server")];
    const kv = startKVServer({ servers, me: 0, persister: new Persister(), maxRaftState: -1, runtime });
    network.addServer("server", new Server(kv.raft.service, kv.service));
    const link = new ClerkLink(runtime.clock);
    link.setFate("deliver");
    await makeShippedClerk(link.wrap(servers), { runtime }).append("a", "1");
    return link.describe();
  });
  expect(lines.join("\n")).toContain('op: "append", key: "a", value: "1"}  ⇒ {status: "ok"');
});

test("the report claims nothing about an applyCh that it cannot observe", async () => {
  const { report } = await failWarmUp({
    ...RAFT,
    startKVServer(options) {
      const kv = RAFT.startKVServer(options);
      const raft = { service: kv.raft.service, getState: () => kv.raft.getState(), applyCh: {} } as typeof kv.raft;
      return { raft, service: kv.service, kill: () => kv.kill() };
    },
  });
  expect(report.match(/what it has applied is unknown/g)).toHaveLength(3);
});

test("3B names the server that does not trim its log", { tags: "slow" }, async () => {
  const tests = SUITES["3B"].tests.filter(({ title }) => title.startsWith("snapshot size"));
  const failure = await firstFailure(tests, {
    ...RAFT,
    startKVServer: (options) => RAFT.startKVServer(options.me === 1 ? { ...options, maxRaftState: -1 } : options),
  });
  expect(failure?.message).toContain("the log was not trimmed on S1:");
});

test("the warm-up of 3A is graded only if a points file names it", () => {
  const others = SUITES["3A"].tests.slice(1).map(({ title }) => [title, 5]);
  expect([...defaultPoints(["3A"]).get("3A")!]).toEqual(others);
  expect([...pointsOf({ "3A": 5 * others.length }, "p.json").get("3A")!]).toEqual(others);
  expect([...pointsOf({ "3A": { [WARM_UP.title]: 2 } }, "p.json").get("3A")!]).toEqual([[WARM_UP.title, 2]]);
});
