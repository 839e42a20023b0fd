// Every way to get a Clerk. They are the variants of the tests in this folder.
//
// These differences are deliberate, and docs/reference/clerk.md lists them:
// - In a sharded store, an atomic call stays within one folder. So these tests keep their keys in "t/".
// - Only `openStore` and `connect` take a default timeout.
// - A Clerk from `makeClerk` warns only if its runtime has `warn`, and the simulator warns when a seed has ended.
// - Only a store in memory follows fake timers (test/server/embedded/fake-timers.test.ts).
// - Only an `openStore` has `backup`, and closing it also closes its store, unless that is shared.

import { describe, expect, onTestFinished, vi, type TestOptions } from "vitest";

import { makeClerk, type Clerk } from "../../../kvraft/index.js";
import { realRuntime, type Clock } from "../../../runtime/index.js";
import { connect, openStore } from "../../../server/index.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { share, sharer } from "../../harness/process/sharers.js";
import { testVariants } from "../../harness/runner/variants.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { simulateStore } from "../../harness/sim/simulate-store.js";

export interface World {
  readonly kv: Clerk;
  /** Returns a second Clerk of the same store, if the store can have one. */
  readonly another?: () => Clerk | Promise<Clerk>;
  /** The real clock, or the simulation's. */
  readonly clock: Clock;
  readonly defaultTimeoutMs?: number;
}

type Story = (world: World) => Promise<void>;
type Run = (world: Partial<World>) => Promise<void>;

const DEFAULT_TIMEOUT_MS = 120_000;

async function ofStore(run: Run, options): Promise<void> {
  await using kv = await openStore(options);
  await run({ kv, defaultTimeoutMs: options.timeoutMs });
}

async function ofShared(run: Run, dataDir: string): Promise<void> {
  await run({ kv: await share(dataDir), another: () => share(dataDir) });
}

async function startClient(timeoutMs?: number) {
  const nodes = await TestNodes.start(1);
  const client = connect({ nodes: nodes.addresses, connectTimeoutMs: Infinity, timeoutMs });
  onTestFinished(() => client[Symbol.asyncDispose]());
  const world = { kv: client.clerk, another: () => client.makeClerk(), defaultTimeoutMs: timeoutMs };
  return { client, node: nodes.node(1), world };
}

const CLERKS: Record<string, (run: Run) => Promise<void>> = {
  "in memory": (run) => ofStore(run, {}),
  "on disk": (run) => ofStore(run, { dataDir: scratch() }),
  "a store with a default timeout": (run) => ofStore(run, { timeoutMs: DEFAULT_TIMEOUT_MS }),
  "a shared store's owner": (run) => ofShared(run, scratch()),
  "a shared store's guest": async (run) => {
    const dataDir = scratch();
    await sharer(dataDir);
    await ofShared(run, dataDir);
  },
  connect: async (run) => run((await startClient()).world),
  "connect with a default timeout": async (run) => run((await startClient(DEFAULT_TIMEOUT_MS)).world),
  "a node's own": async (run) => {
    const { node, world } = await startClient();
    await run({ ...world, kv: node.clerk });
  },
  "a sharded store": async (run) => {
    const { client, node, world } = await startClient();
    await client.shards.init({ count: 2 });
    await client.shards.join("self", node.status().address);
    await run(world);
  },
  makeClerk: (run) =>
    clerkStory(1, {}, ({ cluster, runtime }) => {
      const warn = (message: string) => process.emitWarning(message);
      const another = () => makeClerk(cluster.clientEnds(), { runtime: { ...runtime, warn } });
      return run({ kv: another(), another, clock: runtime.clock });
    }),
  "the simulator": (run) =>
    simulateStore({ shrink: false }, (cluster) =>
      run({ kv: cluster.clerk(), another: () => cluster.clerk(), clock: cluster.clock }),
    ),
};

/** A guest warns when its owner is slow to reply. That depends on the machine's load, not on the story. */
const SLOW_OWNER = /calls of a shared store have no reply yet.*does not answer/;

/** Defines a test whose variants are the ways to get a Clerk. Each has a new, empty store, and must give no warning. */
export function onEveryClerk(title: string, ...args: [Story] | [TestOptions, Story]): void {
  const [options, story] = args.length === 1 ? [{}, args[0]] : args;
  const { clock } = realRuntime();
  describe(title, () => {
    testVariants(Object.keys(CLERKS))("%s", options, async (kind) => {
      const warnings: string[] = [];
      const spy = vi.spyOn(process, "emitWarning").mockImplementation((warning) => void warnings.push(String(warning)));
      onTestFinished(() => spy.mockRestore());
      await CLERKS[kind]((world) => story({ clock, ...world }));
      expect(warnings.filter((warning) => !SLOW_OWNER.test(warning))).toEqual([]);
    });
  });
}
