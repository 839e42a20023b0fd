import { expect, test } from "vitest";

import type { MemberOverview } from "../../server/index.js";
import { ENGINE_NAMES } from "../../server/settings.js";
import { Exit } from "../../tools/cli/outside.js";
import { addresses } from "../harness/nodes.js";
import { ProcessCluster } from "../harness/process-cluster.js";
import { Program } from "../harness/processes.js";
import { isFullSoak } from "../harness/soak.js";
import { SteadyClient } from "../harness/steady-client.js";
import { track, until, within } from "../harness/waiting.js";

const MACHINES = 9;
/** With this log limit, new nodes catch up from a snapshot. */
const MAX_RAFT_STATE = 4000;
const STEP_MS = 60_000;
const LIMIT_MS = 300_000;

/** Runs the commands of an operator, and checks after each change that the client still makes progress. */
class Operator {
  voters = [1];
  readonly #cluster: ProcessCluster;
  readonly #client: SteadyClient;
  /** A node restarts with the flags of its first start, as from a service file, however outdated they are. */
  readonly #flags = new Map<number, string[]>();

  constructor(cluster: ProcessCluster, client: SteadyClient) {
    this.#cluster = cluster;
    this.#client = client;
  }

  /** Starts empty nodes that know the address of one member. */
  async prepare(...ids: readonly number[]): Promise<void> {
    const contact = this.voters.find((id) => !ids.includes(id)) as number;
    for (const id of ids) this.#flags.set(id, ["--join", "--nodes", this.#cluster.listOf(id, contact)]);
    await this.start(...ids);
  }

  async start(...ids: readonly number[]): Promise<void> {
    await Promise.all(ids.map((id) => this.#cluster.start(id, ...(this.#flags.get(id) ?? []))));
  }

  /** Kills nodes, and restarts them once the others have served the client without them. */
  async crash(...ids: readonly number[]): Promise<void> {
    await this.#cluster.kill(...ids);
    await this.#client.progress();
    await this.start(...ids);
  }

  /** Crashes the leader. If that is node `leaving`, which may exit at any moment, another voter takes its place. */
  async crashLeader(leaving?: number): Promise<void> {
    const { id } = await this.#cluster.leader();
    await this.crash(id === leaving ? (this.voters.find((other) => other !== id) as number) : id);
  }

  async add(id: number, fault?: Fault): Promise<void> {
    await this.#change(["add", this.#cluster.listOf(id)], [...this.voters, id], fault);
  }

  async replace(id: number, successor: number, fault?: Fault): Promise<void> {
    const args = ["replace", String(id), this.#cluster.listOf(successor)];
    await this.#change(args, [...this.voters.filter((other) => other !== id), successor], fault);
  }

  async remove(id: number, fault?: Fault): Promise<void> {
    const voters = this.voters.filter((other) => other !== id);
    await this.#change(["remove", String(id)], voters, fault);
  }

  /** Starts a node that was removed while it was down. */
  launch(id: number): Program {
    return this.#cluster.launch(id, this.#flags.get(id));
  }

  /** Resolves to the members once all of them are up and no change is in progress. */
  settled(): Promise<MemberOverview> {
    return until(STEP_MS, "all members are up", async () => {
      await using client = this.#cluster.connect(this.voters);
      const overview = await client.members.list().catch(() => undefined);
      return overview?.isChanging === false && overview.members.every(({ problem }) => problem === null) && overview;
    });
  }

  /** Runs `kvraft member`, which must succeed. The fault strikes as soon as the cluster has accepted the change. */
  async #change(args: readonly string[], voters: number[], fault?: Fault): Promise<void> {
    const command = await until(STEP_MS, `member ${args.join(" ")} is accepted`, () => this.#request(args));
    await fault?.();
    expect(await within(STEP_MS, `member ${args.join(" ")} ends`, command.ended), command.errors).toBe(Exit.ok);
    const members = voters.toSorted((a, b) => a - b).map((id) => ({ id, role: "voter" }));
    expect(await command.event(() => true)).toMatchObject({ isDone: true, members });
    this.voters = voters;
    await this.#client.progress();
  }

  /** Resolves to the command once its change is accepted, or to undefined if a stall has made living nodes look dead. */
  async #request(args: readonly string[]): Promise<Program | undefined> {
    const cluster = this.#cluster;
    const { generation } = cluster;
    const seeds = this.voters.map((id) => cluster.addressOf(id)).join(",");
    const command = new Program(["member", ...args, "--nodes", seeds, "--timeout", String(STEP_MS)]);
    const end = track(command.ended);
    await until(STEP_MS, `member ${args.join(" ")} is answered`, () => cluster.generation > generation || end.settled);
    if (end.value !== Exit.refused) return command;
    expect(command.errors).toMatch(/NO_MAJORITY|NODE_UNREACHABLE/);
    return undefined;
  }
}

type Fault = () => Promise<void>;

async function expectRemoved(node: Program): Promise<void> {
  expect(await within(STEP_MS, "a removed node exits", node.ended), node.errors).toBe(Exit.removed);
  expect(node.errors).toContain("removed from the cluster");
}

async function changeEveryMachine(cluster: ProcessCluster, client: SteadyClient): Promise<void> {
  const operator = new Operator(cluster, client);
  await client.start();

  await operator.prepare(2, 3, 4, 5);
  await operator.add(2);
  await operator.add(3);
  await operator.add(4, () => operator.crashLeader());
  await operator.add(5, () => operator.crash(5));

  // The only node that the client and the other nodes were told about goes first.
  const first = cluster.retire(1);
  await operator.prepare(6, 7);
  await operator.replace(1, 6, () => operator.crashLeader(1));

  // A dead machine is replaced while another one fails, and later returns.
  await cluster.kill(2);
  await operator.replace(2, 7, () => operator.crashLeader());
  const second = operator.launch(2);

  // A node gets a new disk, and keeps its id.
  await cluster.kill(3);
  cluster.wipe(3);
  await operator.prepare(3, 8, 9);
  await operator.replace(3, 3, () => operator.crashLeader());
  await Promise.all([first, second].map(expectRemoved));

  // All nodes that stay are killed at once, in the middle of a change.
  const fourth = cluster.retire(4);
  await operator.replace(4, 8, async () => {
    await cluster.kill(3, 5, 6, 7, 8);
    await operator.start(3, 5, 6, 7, 8);
  });
  await operator.settled();
  const fifth = cluster.retire(5);
  await operator.replace(5, 9);

  const third = cluster.retire(3);
  await operator.remove(3, () => operator.crashLeader(3));
  const { id: leader } = await until(STEP_MS, "a member leads", async () =>
    (await operator.settled()).members.find(({ leads }) => leads.length > 0),
  );
  const last = cluster.retire(leader);
  await operator.remove(leader);
  await Promise.all([third, fourth, fifth, last].map(expectRemoved));

  const { members, failuresTolerated } = await operator.settled();
  expect(members.map(({ id }) => id)).toEqual([6, 7, 8, 9].filter((id) => id !== leader));
  expect(failuresTolerated).toBe(1);
  await using other = cluster.connect(operator.voters);
  await client.finish(other);
}

// This starts over thirty processes for each engine, so only the full soak runs it.
test.runIf(isFullSoak).each(ENGINE_NAMES)(
  "a client with one address keeps its appends, watch and lock while the cluster grows, changes every machine and shrinks (%s)",
  { timeout: LIMIT_MS + STEP_MS },
  async (engine) => {
    const nodes = await addresses(MACHINES);
    const cluster = new ProcessCluster({
      links: { nodes, addressesFor: (id) => nodes.filter((node) => node.id === id) },
      settings: { engine, maxRaftState: MAX_RAFT_STATE },
    });
    await cluster.start(1);
    const client = new SteadyClient(cluster.addressOf(1));
    try {
      const story = changeEveryMachine(cluster, client);
      await within(LIMIT_MS, "the whole story", Promise.race([story, cluster.broken, client.failed]));
      await cluster.stop();
    } catch (error) {
      if (error instanceof Error) error.message += `\nafter ${client.appended} appends; ${cluster.keep()}`;
      throw error;
    }
  },
);
