// @module-tag slow

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import { shardOf } from "../../shards/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { addresses } from "../harness/process/nodes.js";
import { FEW_HEARTBEATS, ProcessCluster } from "../harness/process/process-cluster.js";
import { byDepth } from "../harness/runner/depth.js";
import { until, within } from "../harness/waiting.js";

const SHARDS = 4;
/** Each of these folders is in another shard. */
const FOLDERS = ["a", "b", "c", "d"];
/** This much data in each shard keeps a move open for long enough to kill a leader in it. */
const BALLAST = { keys: 16, bytes: 64 << 10 };
const IN_FLIGHT = 4;
/** Each watch event carries the whole value, so the appends move on to a new key after this many. */
const APPENDS_PER_KEY = 20;
const PAUSE_MS = byDepth(200, 20);
const STEP_MS = 60_000;
const LIMIT_MS = 300_000;

/**
 * Appends consecutive numbers, watches them, and takes a lock again and again, all in one folder. It never retries a
 * call.
 */
class FolderLoad {
  appended = 0;
  readonly watched: string[] = [];
  readonly tokens: number[] = [];
  readonly #clerk: Clerk;
  readonly #folder: string;
  readonly #stop = new AbortController();
  #isStopping = false;

  constructor(clerk: Clerk, folder: string) {
    this.#clerk = clerk;
    this.#folder = folder;
  }

  async run(): Promise<void> {
    const held = await this.#clerk.lock(`${this.#folder}/held`, { ttlMs: LIMIT_MS });
    const work = async (): Promise<void> => {
      await Promise.all([this.#append(), this.#lock()]);
      await until(STEP_MS, "the watch has all appends", () => this.watched.length >= this.appended);
      this.#stop.abort();
    };
    await Promise.all([this.#watch(), work()]);
    assert.deepEqual(held.signal.aborted, false);
    assert.equal(await this.#clerk.tryLock(`${this.#folder}/held`), null);
  }

  stop(): void {
    this.#isStopping = true;
  }

  async progress(): Promise<void> {
    const appends = this.appended + 2 * IN_FLIGHT;
    const tokens = this.tokens.length + 2;
    await until(
      STEP_MS,
      `progress in ${this.#folder}`,
      () => this.watched.length >= appends && this.tokens.length >= tokens,
    );
  }

  /** Checks the results with `other`, which has seen nothing of the run. */
  async check(other: Clerk): Promise<void> {
    const values = new Map<string, string>();
    const changes = Array.from({ length: this.appended }, (_, number) => {
      const key = this.#keyOf(number);
      values.set(key, `${values.get(key) ?? ""}${number};`);
      return `${key} ${values.get(key)}`;
    });
    assert.deepEqual(this.watched, changes);
    const { entries } = await other.list(`${this.#folder}/log/`);
    assert.deepEqual(new Map(entries.map(({ key, value }) => [key, value])), values);
    assert.deepEqual(
      this.tokens,
      [...new Set(this.tokens)].sort((a, b) => a - b),
    );
    assert.equal((await other.list(`${this.#folder}/ballast/`, { keysOnly: true })).entries.length, BALLAST.keys);
  }

  #keyOf(number: number): string {
    return `${this.#folder}/log/${Math.floor(number / APPENDS_PER_KEY)}`;
  }

  async #append(): Promise<void> {
    for (; !this.#isStopping; await sleep(PAUSE_MS)) {
      const numbers = Array.from({ length: IN_FLIGHT }, (_, i) => this.appended + i);
      await Promise.all(numbers.map((number) => this.#clerk.append(this.#keyOf(number), `${number};`)));
      this.appended += IN_FLIGHT;
    }
  }

  async #lock(): Promise<void> {
    for (; !this.#isStopping; await sleep(PAUSE_MS)) {
      await this.#clerk.withLock(`${this.#folder}/turns`, { ttlMs: LIMIT_MS }, ({ token }) => this.tokens.push(token));
    }
  }

  async #watch(): Promise<void> {
    const { signal } = this.#stop;
    try {
      for await (const { changes } of this.#clerk.watch(`${this.#folder}/log/`, { signal })) {
        for (const change of changes) {
          this.watched.push(`${change.key} ${String(change.type === "put" && change.entry.value)}`);
        }
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }
}

async function makeCluster(): Promise<ProcessCluster> {
  const nodes = await addresses(3);
  return new ProcessCluster({ links: { nodes, addressesFor: () => nodes }, settings: FEW_HEARTBEATS });
}

const serversOf = (cluster: ProcessCluster): string => cluster.ids.map((id) => cluster.addressOf(id)).join(",");

async function story(map: ProcessCluster, groups: Record<string, ProcessCluster>): Promise<void> {
  const shards = async (...args: string[]): Promise<void> => {
    const outcome = await kvraft(["shards", ...args, "--nodes", serversOf(map), "--timeout", String(STEP_MS)]);
    expect(outcome.code, outcome.out + outcome.err).toBe(0);
  };
  await shards("init", "--count", String(SHARDS));
  await shards("join", "east", serversOf(groups["east"]!));
  await using client = map.connect();
  const value = "x".repeat(BALLAST.bytes);
  for (const folder of FOLDERS) {
    await Promise.all(
      Array.from({ length: BALLAST.keys }, (_, i) => client.clerk.put(`${folder}/ballast/${i}`, value)),
    );
  }
  const loads = FOLDERS.map((folder) => new FolderLoad(client.makeClerk(), folder));
  const progress = (): Promise<unknown> => Promise.all(loads.map((load) => load.progress()));
  const placements = async () => (await client.shards.controller().state()).placements;

  /** Runs a command, and kills the leaders of these clusters while the map shows a move that has begun. */
  const change = async (args: string[], ...victims: ProcessCluster[]): Promise<void> => {
    await progress();
    const leaders = await Promise.all(victims.map((cluster) => cluster.leader()));
    const crash = async (): Promise<void> => {
      await until(STEP_MS, "a move has begun", async () => (await placements()).some(({ to }) => to !== null), 20);
      await Promise.all(victims.map((cluster, i) => cluster.kill(leaders[i]!.id)));
      await Promise.all(victims.map((cluster, i) => cluster.start(leaders[i]!.id)));
    };
    await Promise.all([shards(...args), crash()]);
  };
  const operate = async (): Promise<void> => {
    const { east, west } = groups as Record<"east" | "west", ProcessCluster>;
    await change(["join", "west", serversOf(west)], east);
    await change(["leave", "east"], west);
    await change(["join", "east", serversOf(east)], map);
    await change(["leave", "west"], east, west, map);
    await progress();
    for (const load of loads) load.stop();
  };
  await Promise.all([operate(), ...loads.map((load) => load.run())]);

  await using other = map.connect();
  for (const load of loads) await load.check(other.clerk);
  for (const { owner, epoch } of await placements()) expect([owner?.name, epoch >= 3]).toEqual(["east", true]);
}

test(
  "appends, watches and locks survive moves in which the leaders of source, target and map are killed",
  { timeout: LIMIT_MS + STEP_MS },
  async () => {
    expect(new Set(FOLDERS.map((folder) => shardOf(folder, SHARDS))).size).toBe(SHARDS);
    const clusters = await Promise.all([makeCluster(), makeCluster(), makeCluster()]);
    const [map, east, west] = clusters;
    try {
      await Promise.all(clusters.map((cluster) => cluster.startAll()));
      const broken = clusters.map((cluster) => cluster.broken);
      await within(LIMIT_MS, "the whole story", Promise.race([story(map, { east, west }), ...broken]));
      await Promise.all(clusters.map((cluster) => cluster.stop()));
    } catch (error) {
      if (error instanceof Error) error.message += `\n${clusters.map((cluster) => cluster.keep()).join("\n")}`;
      throw error;
    }
  },
);
