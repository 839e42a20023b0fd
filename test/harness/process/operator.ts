import assert from "node:assert/strict";

import type { MemberOverview } from "../../../server/index.js";
import { Exit } from "../../../tools/cli/outside.js";
import type { Json, Program } from "../../../tools/launcher/index.js";
import { track, until, within } from "../waiting.js";
import { kvraft, type Outcome } from "./command-line.js";
import type { ProcessCluster } from "./process-cluster.js";
import type { SteadyClient } from "./steady-client.js";

export const STEP_MS = 60_000;

const eventsIn = (out: string): Json[] =>
  out
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Json);

/** Runs the commands of an operator, and checks after each change that the client still makes progress. */
export class Operator {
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
    const command = await this.#request(args);
    await fault?.();
    const { code, out, err } = await within(STEP_MS, `member ${args.join(" ")} ends`, command.ended);
    assert.equal(code, Exit.ok, out + err);
    const members = voters
      .toSorted((a, b) => a - b)
      .map((id) => ({ id, address: this.#cluster.addressOf(id), role: "voter" }));
    assert.deepEqual(eventsIn(out).find(({ isDone }) => isDone === true)?.["members"], members);
    this.voters = voters;
    await this.#client.progress();
  }

  /** Resolves to the command once its change is accepted, or it has ended. */
  async #request(args: readonly string[]): Promise<{ ended: Promise<Outcome> }> {
    const cluster = this.#cluster;
    const { generation } = cluster;
    const seeds = this.voters.map((id) => cluster.addressOf(id)).join(",");
    const ended = kvraft(["member", ...args, "--nodes", seeds, "--timeout", String(STEP_MS), "--json"]);
    const end = track(ended);
    await until(STEP_MS, `member ${args.join(" ")} is answered`, () => cluster.generation > generation || end.settled);
    return { ended };
  }
}

type Fault = () => Promise<void>;
