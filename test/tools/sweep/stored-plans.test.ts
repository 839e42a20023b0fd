// @module-tag slow

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, beforeEach, describe, expect, test } from "vitest";

import { describeSavedFailure, STORED_PLANS } from "../../../tools/cli/sweep/format.js";
import { readStoredPlans } from "../../../tools/cli/sweep/stored.js";
import { generateFleetPlan } from "../../../tools/sweep/fleet/index.js";
import { generatePlan } from "../../../tools/sweep/index.js";
import { ROOT } from "../../harness/documents.js";
import { kvraft } from "../../harness/process/command-line.js";

const root = mkdtempSync(join(tmpdir(), "kvraft-stored-plans-"));
afterAll(() => rmSync(root, { recursive: true, force: true }));

let folder = root;
beforeEach(() => void (folder = mkdtempSync(join(root, "test-"))));

const store = (name: string, plan: object) => writeFileSync(join(folder, name), JSON.stringify(plan));
const replay = (...words: string[]) => kvraft(["sweep", "--plans", folder, ...words]);

const passing = { ...generatePlan(5), about: "Nothing happens.", faults: [], clients: [], chaosMs: 100 };
/** So few events are allowed in it that every run violates an invariant at once. */
const failing = { ...generatePlan(5), limits: { livenessMs: 10_000, eventsPerSecond: 10 } };

// The stage "sweep" of .ci/run replays these plans.
test("the repository's stored plans are valid, and cover every mode on both engines", () => {
  const kinds = readStoredPlans(join(ROOT, STORED_PLANS)).map(({ plan }) => {
    const mode = ["stores", "shards", "nodes"].find((field) => field in plan) ?? "bare";
    return `${mode} ${plan.engine ?? "raft"}`;
  });
  expect(new Set(kinds).size).toBe(8);
});

describe("a failure", () => {
  test("is shrunk to a stored plan, which fails when its folder is replayed", async () => {
    const source = join(root, "failing.json");
    writeFileSync(source, JSON.stringify(failing));
    const file = join(folder, "storm.json");
    const shrunk = await kvraft(["sweep", "--shrink", source, "--to", file, "--about", "A storm."]);
    expect(shrunk.out).toContain(`the plan is in ${file}\n`);
    expect(readdirSync(folder)).toEqual(["storm.json"]);
    expect(readFileSync(file, "utf8")).toMatch(/^\{\n {2}"about": "A storm.",\n(.*\n){10,25}\}\n$/);

    store("then-calm.json", passing);
    const { code, out } = await replay();
    expect(code).toBe(1);
    expect(out).toContain(`${file}: FAILED\nA storm.\n`);
    expect(out).toContain(`replay: npx kvraft sweep --replay ${file}\n`);
    expect(out).toMatch(/then-calm.json: ok\n2 plans; 1 FAILED\n$/);
  });

  test("says which file to keep, and where", () => {
    expect(describeSavedFailure(7, "d/7.log", "d/7.json", { fleet: true })).toContain(
      `npx kvraft sweep --fleet --shrink d/7.json --to ${STORED_PLANS}/NAME.json --about`,
    );
    expect(describeSavedFailure(7, null, "d/7.json", {})).toContain(
      `d/7.json and move it to ${STORED_PLANS}/NAME.json`,
    );
  });
});

describe("--plans", () => {
  test("runs a fleet beside another kind of plan, and prints JSON", async () => {
    store("a.json", passing);
    store("b.json", { ...generateFleetPlan(1, "paxos"), about: "A fleet without steps.", steps: [] });
    const { code, out } = await replay("--json");
    expect(code).toBe(0);
    expect(JSON.parse(out)).toMatchObject(["a.json", "b.json"].map((name) => ({ file: join(folder, name), ok: true })));
  });

  test.each([
    ["is not JSON", "17 a seed", "is neither a seed nor a file with a plan"],
    ["has a field that no longer exists", JSON.stringify({ ...passing, retired: true }), "holds no plan"],
    ["does not say what it exercises", JSON.stringify(failing), "does not say what it exercises"],
  ])("runs nothing if a file %s", async (_, text, reason) => {
    store("a.json", passing);
    writeFileSync(join(folder, "b.txt"), text);
    const { code, out, err } = await replay();
    expect([code, out]).toEqual([2, ""]);
    expect(err).toContain(`${join(folder, "b.txt")} ${reason}`);
  });

  test("refuses an empty folder and a missing one", async () => {
    expect(await replay()).toMatchObject({ code: 2, err: expect.stringContaining("holds no plans") });
    rmSync(folder, { recursive: true });
    expect(await replay()).toMatchObject({ code: 2, err: expect.stringContaining("cannot be read") });
  });
});
