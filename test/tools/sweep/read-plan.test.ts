// @module-tag slow

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, describe, expect, test } from "vitest";

import { readPlan } from "../../../tools/cli/sweep/files.js";
import {
  checkPlan,
  FAULT_KINDS,
  type FaultKind,
  generatePlan,
  type Intervention,
  type Plan,
  runPlan,
} from "../../../tools/sweep/index.js";
import { shrinkPlan } from "../../../tools/sweep/runner/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { SEED, seedsOf } from "../../harness/runner/depth.js";

const folder = mkdtempSync(join(tmpdir(), "kvraft-plans-"));

/** As a file holds it. */
const written = (plan: Plan): Plan => JSON.parse(JSON.stringify(plan)) as Plan;

function problemOf(plan: unknown): string | null {
  try {
    checkPlan(plan);
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}

afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** A plan of three servers and at least two clients with operations, whose fault `i` is of this kind. */
function withFault(kind: FaultKind): { plan: Plan; i: number } {
  for (let seed = SEED; ; seed++) {
    const plan = written(generatePlan(seed));
    const i = plan.faults.findIndex((fault) => fault.kind === kind);
    const hasClients = plan.clients.length >= 2 && plan.clients.every(({ operations }) => operations.length > 0);
    if (plan.servers === 3 && hasClients && i >= 0) return { plan, i };
  }
}

/** Puts anything at all in the place of a part: `clients.0.operations`. */
function put(plan: Plan, path: string, value: unknown): void {
  const names = path.split(".");
  const last = names.pop() as string;
  let part = plan as unknown as Record<string, unknown>;
  for (const name of names) part = part[name] as Record<string, unknown>;
  part[last] = value;
}

const interventions: readonly Intervention[] = [
  { seq: 20, action: { type: "drop" } },
  { seq: 30, action: { type: "delay", byMs: 50 } },
  { seq: 40, action: { type: "duplicate", byMs: 5 } },
  { seq: 50, action: { type: "crash", server: 1, power: true, forMs: 100 } },
  {
    seq: 60,
    action: {
      type: "cut",
      links: [
        [0, 1],
        [1, 0],
      ],
      forMs: 200,
    },
  },
];

describe("plans that are accepted", () => {
  test("a plan from the visualizer's fork, with each kind of change, which also runs", async () => {
    const plan = { ...generatePlan(3), interventions };
    expect(problemOf(written(plan))).toBeNull();
    expect((await runPlan(plan)).violation).toBeNull();
  });

  test("a shrunk plan, of either engine", async () => {
    for (const engine of ["raft", "paxos"] as const) {
      // So few events are allowed that every run breaks a rule.
      const plan = { ...generatePlan(5, engine), limits: { livenessMs: 10_000, eventsPerSecond: 10 } };
      const shrunk = await shrinkPlan(plan);
      expect(shrunk?.plan.faults).toEqual([]);
      expect(problemOf(written(shrunk?.plan as Plan))).toBeNull();
    }
  });

  test("every generated plan, of either engine", () => {
    const drawn = new Set<string>();
    for (const seed of seedsOf(400)) {
      const plan = generatePlan(seed, seed % 2 === 0 ? "raft" : "paxos");
      for (const { kind } of plan.faults) drawn.add(kind);
      expect(problemOf(written(plan)), `seed ${seed}`).toBeNull();
    }
    expect(drawn).toEqual(new Set(FAULT_KINDS));
  });

  test("unusual cluster sizes", async () => {
    for (const servers of [1, 2, 9]) {
      const core = { servers: Array.from({ length: servers }, (_, i) => i), others: [] };
      const plan = { ...generatePlan(1), servers, faults: [], core };
      expect(problemOf(written(plan))).toBeNull();
      expect((await runPlan(plan)).violation).toBeNull();
    }
  });
});

describe("invalid plans are rejected with the name of the field", () => {
  test.each<[string, string, unknown]>([
    ['engine must be one of "raft", "paxos", not "toString"', "engine", "toString"],
    ["servers must be an integer from 1 to 31, not 32", "servers", 32],
    ["servers must be an integer from 1 to 31, not 2.5", "servers", 2.5],
    ['servers must be an integer from 1 to 31, not "3"', "servers", "3"],
    ["seed must be an integer", "seed", -1],
    ["chaosMs must be a number from 0", "chaosMs", -1],
    ["unknown setting raft.hartbeatMs; did you mean heartbeatMs?", "raft.hartbeatMs", 1],
    ["raft.heartbeatMs must be a number above 0", "raft.heartbeatMs", 0],
    ["electionTimeoutMaxMs must not be below", "raft.electionTimeoutMaxMs", 1],
    ['kv.readMode must be one of "barrier", "log"', "kv.readMode", "fast"],
    ["kv.maxSessions must be an integer, 1 or more", "kv.maxSessions", 0],
    ["storage.segmentBytes must be an integer from 1024", "storage.segmentBytes", 1],
    ["disk.syncMs must be a range with the lower bound first", "disk.syncMs", [5, 1]],
    ["network.delayMs must be a list of times", "network.delayMs", 5],
    ["network.loss must be a number from 0 to 1, not 2", "network.loss", 2],
    ["unknown setting network.lose; did you mean loss?", "network.lose", 0],
    ["core.servers is not a majority of 3", "core.servers", [0]],
    ["core names server 0 twice", "core", { servers: [0, 0], others: [] }],
    ["core.servers[1] must be an integer from 0 to 2, not 3", "core.servers", [0, 3]],
    ["limits.livenessMs is missing", "limits.livenessMs", undefined],
    ["clients[0] must be an object", "clients.0", 7],
    ["clients[0].operations is missing", "clients.0", {}],
    ['clients[1].operations[0].kind must be one of "get"', "clients.1.operations.0.kind", "incr"],
    ["clients[1].operations[0].thinkMs must be", "clients.1.operations.0.thinkMs", -5],
    ["faults[0].kind is missing", "faults", ["crash"]],
    ['faults[0].kind must be one of "loss",', "faults", [{ kind: "toString", atMs: 1, forMs: 1 }]],
    ["faults[0].atMs is missing", "faults", [{ kind: "pauseLeader", forMs: 1 }]],
    ["interventions[0].action.type must be", "interventions", [{ seq: 1, action: { type: "no" } }]],
    ["interventions[0].seq is missing", "interventions", [{ action: { type: "drop" } }]],
    ["network.bytesPerMs must be a number above 0, not 0", "network.bytesPerMs", 0],
    ["disk.writesSynced must be true or false", "disk.writesSynced", 1],
    ["far[0].server must be an integer from 0 to 2, not 3", "far", [{ server: 3, delayMs: 5 }]],
    ["electionTimeouts[0].server must be an integer", "electionTimeouts", [{ server: 3, atMs: 5 }]],
    ["kv.sessionIdleMs must be a number above 0", "kv.sessionIdleMs", 0],
    ["processor.entryMs is missing", "processor", { bytesPerMs: 5 }],
    ["limits.lagMs must be a number from 0", "limits.lagMs", -1],
    ["clients[0].operations[0].bytes must be an integer from 1", "clients.0.operations.0.bytes", 0],
    ["unknown setting chaos;", "chaos", 1],
  ])("%s", (problem, path, value) => {
    const { plan } = withFault("crash");
    put(plan, path, value);
    expect(problemOf(plan)?.startsWith(problem), problemOf(plan) ?? "taken").toBe(true);
  });

  test.each<[FaultKind, string, string, unknown]>([
    ["crash", ".servers[0] must be an integer from 0 to 2, not 3", "servers", [3]],
    ["pause", ".server must be an integer from 0 to 30, not -1", "server", -1],
    ["partition", ".groups[1][0] must be an integer from 0 to 2", "groups", [[0], [9]]],
    ["cut", ".links[0][1] must be an integer from 0 to 2", "links", [[0, 5]]],
    ["flap", ".links[0] must be a pair of servers", "links", [[0]]],
    ["flap", ".periodMs must be a number from 1", "periodMs", 0],
    ["delay", ".ms must be a range with the lower bound first", "ms", [9, 1]],
    ["loss", ".rate must be a number from 0 to 1", "rate", 7],
    ["isolateLeader", '.way must be one of "both", "out", "in"', "way", "up"],
    ["hook", '.hook must be one of "voteGranted"', "hook", "never"],
    ["hook", ".server must be an integer", "server", 3],
    ["crashLeader", ".forMs must be a number from 0", "forMs", -1],
  ])("%s %s", (kind, problem, path, value) => {
    const { plan, i } = withFault(kind);
    const at = `faults[${i}]`;
    expect(problemOf(plan)).toBeNull();
    put(plan, `faults.${i}.${path}`, value);
    const found = problemOf(plan);
    expect(found?.startsWith(at + problem), found ?? "taken").toBe(true);
  });

  test("the command reports the same in one line, with exit code 2", async () => {
    const file = join(folder, "plan.json");
    writeFileSync(file, JSON.stringify({ ...generatePlan(1), engine: "toString" }));
    expect(() => readPlan(file)).toThrow("holds no plan");
    for (const mode of ["--replay", "--shrink"]) {
      const { code, out, err } = await kvraft(["sweep", mode, file]);
      expect([code, out]).toEqual([2, ""]);
      expect(err).toBe(
        `kvraft: ${file} holds no plan: engine must be one of "raft", "paxos", not "toString" [INVALID_ARGUMENT]\n`,
      );
    }
  });
});
