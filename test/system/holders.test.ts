// @module-tag slow

import { execFileSync, fork, type ChildProcess } from "node:child_process";
import { fileURLToPath } from "node:url";

import { expect, onTestFinished, test } from "vitest";

import { Links } from "../harness/process/links.js";
import { SeededRandom } from "../../runtime/index.js";
import type { Orders, Use } from "../harness/process/holder.js";
import { addresses } from "../harness/process/nodes.js";
import { ProcessCluster } from "../harness/process/process-cluster.js";
import { byDepth, SEED } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const SCRIPT = fileURLToPath(new URL("../harness/process/holder.js", import.meta.url)).replace(ROOT, `${ROOT}build/`);

const PROCESSES = byDepth(3, 10);
const HOLDERS = byDepth(40, 100) * PROCESSES;
const LOCKS = 20;
/** A process keeps its locks even if a busy machine stalls it for this long. */
const TTL_MS = 3000;
const PERIOD_MS = 1000;
/** Each round kills the leader, a process that holds a lock, and a process that is running the job. */
const WAVES = byDepth(1, 2);
const LIMIT_MS = 100_000;

/** The resource that all holders use. It checks fencing tokens and has no clock. */
class Resource {
  readonly tokens: number[] = [];
  readonly runs: { readonly dueMs: number; readonly token: number }[] = [];
  readonly done = new Set<number>();
  /** The highest token for each lock. */
  readonly #highest = new Map<string, number>();

  /** A caller with a lower token than an earlier one has lost its lock. */
  isAllowed({ what, name, token, dueMs }: Use): boolean {
    if (what === "enter") this.tokens.push(token);
    if (what === "begin") this.runs.push({ dueMs: dueMs as number, token });
    if (what === "end") this.done.add(dueMs as number);
    const highest = Math.max(this.#highest.get(name) ?? 0, token);
    this.#highest.set(name, highest);
    return token === highest;
  }
}

/** Processes in which holders wait for locks. */
class Crowd {
  readonly resource = new Resource();
  /** The number of holders that are not done with their lock yet. */
  left = 0;
  /** The next process that performs one of these actions is killed. */
  readonly victims = new Set<Use["what"]>();
  readonly #orders: Omit<Orders, "locks">;
  #pauseBelow = Infinity;
  readonly #paused: (() => void)[] = [];

  constructor(orders: Omit<Orders, "locks">) {
    this.#orders = orders;
  }

  /**
   * Lets holders come and go until fewer than `left` remain. Otherwise all could finish before the test has killed one.
   */
  runUntil(left: number): void {
    this.#pauseBelow = left;
    for (const resume of this.#paused.splice(0)) resume();
  }

  /** Starts a process with one holder for each of these locks. */
  start(locks: readonly string[]): void {
    const child = fork(SCRIPT, [JSON.stringify({ ...this.#orders, locks })]);
    onTestFinished(() => void child.kill("SIGKILL"));
    const waiting = [...locks];
    this.left += locks.length;
    const listener = ([id, use]: [number, Use]): void => {
      const isAllowed = this.resource.isAllowed(use);
      if (this.victims.delete(use.what)) {
        child.off("message", listener);
        child.kill("SIGKILL");
        // A new process takes over the remaining locks.
        this.left -= waiting.length;
        return this.start(waiting);
      }
      if (use.what === "leave" || (use.what === "enter" && !isAllowed)) {
        waiting.splice(waiting.indexOf(use.name), 1);
        this.left--;
      }
      if (use.what === "leave" && this.left < this.#pauseBelow) {
        this.#paused.push(() => answer(child, id, isAllowed));
      } else {
        answer(child, id, isAllowed);
      }
    };
    child.on("message", listener);
  }
}

function answer(child: ChildProcess, id: number, isAllowed: boolean): void {
  // The child may have been killed meanwhile.
  if (child.connected) child.send([id, isAllowed], () => {});
}

test(
  "many holders in several processes, while leaders and holders are killed",
  { timeout: LIMIT_MS + 20_000 },
  async () => {
    execFileSync(process.execPath, ["scripts/build.mjs", "build", "test/harness/process/holder.ts"], {
      cwd: ROOT,
      stdio: "ignore",
    });
    const links = await Links.between(await addresses(3), new SeededRandom(SEED));
    onTestFinished(() => links.close());
    const cluster = new ProcessCluster({ links });
    await cluster.startAll();
    const crowd = new Crowd({ nodes: cluster.nodes, ttlMs: TTL_MS, periodMs: PERIOD_MS });
    const { resource, victims } = crowd;
    for (let i = 0; i < PROCESSES; i++) {
      crowd.start(Array.from({ length: HOLDERS / PROCESSES }, (_, lock) => `${lock % LOCKS}`));
    }

    const story = async (): Promise<void> => {
      const goalOf = (wave: number): number => (wave > WAVES ? 0 : HOLDERS * (1 - wave / (WAVES + 2)));
      crowd.runUntil(goalOf(1));
      for (let wave = 1; wave <= WAVES; wave++) {
        const goal = goalOf(wave);
        await until(LIMIT_MS, "holders come and go", () => crowd.left < goal && resource.runs.length > 0);
        victims.add("enter").add("begin");
        crowd.runUntil(goalOf(wave + 1));
        await until(LIMIT_MS, "two processes are killed", () => victims.size === 0);
        const { id } = await cluster.leader();
        await cluster.kill(id);
        await cluster.start(id);
      }
      await until(LIMIT_MS, "everybody has had a turn", () => crowd.left === 0);
      const { size } = resource.done;
      await until(LIMIT_MS, "the job goes on", () => resource.done.size > size + 1);
    };
    await Promise.race([story(), cluster.broken]);

    const { tokens, runs, done } = resource;
    expect(tokens.length).toBeGreaterThanOrEqual(HOLDERS + WAVES);
    expect(new Set(tokens).size, "no token twice").toBe(tokens.length);

    const periods = [...new Set(runs.map(({ dueMs }) => dueMs))].toSorted((a, b) => a - b);
    expect(periods, "no period is left out").toEqual(periods.map((_, i) => periods[0]! + i * PERIOD_MS));
    expect(periods.slice(0, -1).filter((period) => !done.has(period))).toEqual([]);
    const tokensOf = periods.map((period) => runs.filter(({ dueMs }) => dueMs === period).map(({ token }) => token));
    expect(runs.length - periods.length, "runs that were repeated").toBeGreaterThanOrEqual(WAVES);
    for (const each of tokensOf) expect(new Set(each).size, "each under another token").toBe(each.length);
    const last = tokensOf.map((each) => Math.max(...each));
    expect(last, "and a higher one").toEqual(last.toSorted((a, b) => a - b));
    await cluster.stop();
  },
);
