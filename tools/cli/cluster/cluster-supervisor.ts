// Runs the nodes of one cluster for `kvraft cluster`, and follows the cluster's members.
//
// Each node is a `kvraft serve` process under a `Supervisor`. This class polls the nodes' status for changes of the
// members. A removed node is no longer restarted, and loses its configuration file, but not its data. An added node is
// first started by hand. If its data is in the cluster's directory, this class runs it as soon as its port is free. The
// user must run any other member.

import { join } from "node:path";

import { KvraftError, poll, realRuntime, visibleLine } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { addressText, nodeOf } from "../../../server/config/address-text.js";
import { CLUSTER_FILE, findCluster } from "../../../server/config/find-cluster.js";
import { connect, type KvClient } from "../../../server/connect.js";
import { isMemoryLastCopy } from "../../../server/health/findings.js";
import { healthOf } from "../../../server/health/health.js";
import { AWAITS_SHARDS, Exit, MANAGED } from "../outside.js";
import { resolveNode } from "../../../server/config/config.js";
import { ConfigError } from "../../../server/config/error.js";
import { readConfigFile } from "../../../server/config/sources.js";
import { claimPorts, CLOSE_TIMEOUT_MS, nodeFile, writePlan, type Plan, type Planned } from "./plan.js";
import { addressesIn, holdsDataOf, rosterOf, type Roster } from "./roster.js";
import { Supervisor } from "./supervisor.js";

/** How much longer than `closeTimeout` a node may take before it is killed. */
const GRACE_MS = 3000;
const POLL_MS = 500;
const STATUS_TIMEOUT_MS = 1000;

export type Report = (event: object, text: string) => void;

export interface ClusterSupervisorHooks {
  readonly report: Report;
  /** Called when a node serves for the first time, or is no longer run. */
  readonly onChange: () => void;
  /** Called repeatedly while the nodes have lost their files, so that their memory may be the last copy of the data. */
  readonly onLastCopy: () => void;
  /** Called if none of the nodes can start. */
  readonly onFailed: () => void;
}

interface RunningNode {
  readonly supervisor: Supervisor;
  state: "starting" | "up" | "failed";
}

export class ClusterSupervisor {
  /**
   * The cluster's directory, the nodes to run with their ports, and its `roster` (all members, once they have changed).
   */
  #plan: Plan;
  readonly #hooks: ClusterSupervisorHooks;
  readonly #memoryBytes: number | undefined;
  /** The nodes that are run, by id. */
  readonly #running = new Map<number, RunningNode>();
  /** Includes the supervisors of removed nodes, whose processes may not have ended yet. */
  readonly #supervisors: Supervisor[] = [];
  readonly #stopping = new AbortController();
  /** The longest time that a node may take to stop. */
  #closeTimeoutMs = CLOSE_TIMEOUT_MS;
  #following: Promise<unknown> = Promise.resolve();

  /** Each node gets `memoryBytes` as its `maxMemoryBytes`, unless its file has that setting. */
  constructor(plan: Plan, hooks: ClusterSupervisorHooks, memoryBytes: number | undefined) {
    this.#memoryBytes = memoryBytes;
    this.#plan = plan;
    this.#hooks = hooks;
  }

  get plan(): Plan {
    return this.#plan;
  }

  /** Whether every node that is run has served. */
  get isUp(): boolean {
    return [...this.#running.values()].every(({ state }) => state === "up");
  }

  /** Starts the nodes. The result rejects if the files cannot be kept up to date. */
  start(): Promise<unknown> {
    for (const node of this.#plan.nodes) this.#run(node);
    return (this.#following = this.#follow());
  }

  /** Stops following the members, after one last poll that catches a recent change. */
  async settle(): Promise<void> {
    this.#stopping.abort();
    // The caller of `start` gets the error.
    await this.#following.catch(() => {});
  }

  async stop(): Promise<void> {
    await Promise.all(this.#supervisors.map((each) => each.stop(this.#closeTimeoutMs + GRACE_MS)));
  }

  /** Makes the nodes read their secrets and certificates again. */
  reload(): void {
    for (const { supervisor } of this.#running.values()) supervisor.reload();
  }

  kill(): void {
    for (const each of this.#supervisors) each.kill();
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopping;
    await this.#takeOver();
    if (this.#plan.roster !== null) this.#reportMembers(this.#plan.roster);
    const config = join(this.#plan.directory, CLUSTER_FILE);
    const client = connect({ ...findCluster({ environment: {}, flags: { config } }), connectTimeoutMs: Infinity });
    try {
      await poll(realRuntime().clock, { intervalMs: POLL_MS, signal }, async () => {
        await this.#look(client);
        await this.#takeOver();
      });
    } catch (error) {
      if (!signal.aborted) throw error;
      await this.#look(client);
    } finally {
      await client.close();
    }
  }

  /** Polls the nodes once, and updates the files and the running nodes if the members have changed. */
  async #look(client: KvClient): Promise<void> {
    const samples = await client.statusOfAll(STATUS_TIMEOUT_MS).catch((error: unknown) => {
      if (error instanceof KvraftError) return [];
      throw error;
    });
    if (!this.#stopping.signal.aborted && isMemoryLastCopy(healthOf(samples))) this.#hooks.onLastCopy();
    const roster = rosterOf(samples, this.#plan.engine);
    const before = this.#plan.roster;
    // A node that has just started, or is the only one to answer, may not know the newest members. So the roster counts
    // only if some node leads the internal group "users", and has committed all earlier entries (`isSettled`).
    const isLed = samples.some(({ status }) => status?.groups["users"]?.isSettled);
    if (roster === null || !isLed || JSON.stringify(roster) === JSON.stringify(before)) return;
    const isMember = (node: Planned): boolean =>
      roster.members.some(({ id, address }) => id === node.id && address === addressText(node));
    const gone = this.#plan.nodes.filter((node) => !isMember(node));
    if (!this.#write({ roster, nodes: this.#plan.nodes.filter(isMember) })) return;
    for (const { id } of gone) this.#release(id);
    if (before === null || listOf(before) !== listOf(roster)) this.#reportMembers(roster);
    if (gone.length > 0) this.#hooks.onChange();
  }

  /** Starts each added member whose data is in the cluster's directory, if its port is free. */
  async #takeOver(): Promise<void> {
    for (const member of this.#guests()) {
      const node = await claimPorts(nodeOf(member), this.#plan);
      if (node === null || this.#stopping.signal.aborted) continue;
      if (this.#write({ nodes: [...this.#plan.nodes, node].sort((a, b) => a.id - b.id) })) this.#run(node);
    }
  }

  /** Returns the members that have their data in the cluster's directory, but are not run yet. */
  #guests(): Roster["members"] {
    const { roster, directory } = this.#plan;
    return roster?.members.filter((member) => !this.#running.has(member.id) && holdsDataOf(directory, member)) ?? [];
  }

  /**
   * Writes a changed plan. Returns false while the directory is gone, because an error would stop the nodes, whose
   * memory is then the last copy. It does so too while a node's file cannot be read, as in the middle of an edit.
   */
  #write(change: Partial<Plan>): boolean {
    const plan = { ...this.#plan, ...change };
    try {
      writePlan(plan);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT" || error instanceof ConfigError) return false;
      throw error;
    }
    this.#plan = plan;
    return true;
  }

  /** A removed node that still runs exits by itself, once it has handed over its clients. */
  #release(id: number): void {
    const isRunning = this.#running.get(id)?.supervisor.retire();
    this.#running.delete(id);
    retrying.rmSync(nodeFile(this.#plan.directory, id), { force: true });
    const text = `${this.#nameOf(id)} was removed from the cluster, and ${isRunning ? "will not be restarted" : "stays stopped"}`;
    this.#hooks.report({ event: "removed", group: this.#plan.group, id }, text);
  }

  #reportMembers(roster: Roster): void {
    const { group, nodes } = this.#plan;
    const members = addressesIn(roster).map((node) => {
      const isRun = nodes.some((each) => each.id === node.id && addressText(each) === addressText(node));
      return { id: node.id, address: addressText(node), isRun };
    });
    const notes = members.flatMap(({ id, isRun }) => {
      if (isRun) return [];
      return this.#guests().some((guest) => guest.id === id)
        ? `  node ${id} is taken over when its own process ends`
        : `  node ${id} has its data elsewhere, so start it yourself`;
    });
    const head = `${group === undefined ? "the members" : `the members of ${group}`} are ${listOf(roster)}`;
    this.#hooks.report({ event: "members", group, members }, [head, ...notes].join("\n"));
  }

  #nameOf(id: number): string {
    return this.#plan.group === undefined ? `node ${id}` : `${this.#plan.group} node ${id}`;
  }

  #run({ id }: Planned): void {
    const { group, directory } = this.#plan;
    const { report, onChange, onFailed } = this.#hooks;
    const name = this.#nameOf(id);
    const [, script] = process.argv;
    const file = nodeFile(directory, id);
    const { maxMemoryBytes, closeTimeout } = resolveNode(readConfigFile(file));
    this.#closeTimeoutMs = Math.max(this.#closeTimeoutMs, closeTimeout);
    const isSized = maxMemoryBytes !== undefined || this.#memoryBytes === undefined;
    const serve = ["serve", ...(isSized ? [] : [`--max-memory-bytes=${this.#memoryBytes}`]), "--config", file];
    const supervisor = new Supervisor({
      command: [process.execPath, ...process.execArgv, script as string, ...serve],
      variables: { [MANAGED]: "1", ...(group !== undefined && { [AWAITS_SHARDS]: "1" }) },
      finalCodes: [Exit.usage, Exit.removed, Exit.heap],
      logFile: join(directory, `node-${id}.log`),
      onReady: ({ address, http, etcd }, pid) => {
        const ports = `${address}  http://${http}${etcd === undefined ? "" : `  etcd ${etcd}`}`;
        report({ event: "node", group, id, address, http, etcd, pid }, `${name}  ${ports}  process ${pid}`);
        running.state = "up";
        onChange();
      },
      onWarning: (text) => report({ event: "warning", group, id, text }, `${name} warns: ${visibleLine(text)}`),
      onExit: (how, errorOutput, restartMs, code) => {
        const isRemoved = code === Exit.removed || this.#running.get(id) !== running;
        const final = isRemoved ? "it was removed from the cluster, and stays stopped" : "it cannot start";
        const next = restartMs === null ? final : `restarting it in ${restartMs} ms`;
        const detail = errorOutput === "" ? "" : `\n  ${errorOutput.replaceAll("\n", "\n  ")}`;
        const event = { event: "exit", group, id, how, lastWords: errorOutput, restartMs };
        report(event, `${name} exited (${how}); ${next}${detail}`);
        if (code !== Exit.usage || isRemoved) return;
        running.state = "failed";
        if ([...this.#running.values()].every(({ state }) => state === "failed")) onFailed();
      },
    });
    const running: RunningNode = { supervisor, state: "starting" };
    this.#running.set(id, running);
    this.#supervisors.push(supervisor);
    supervisor.start();
  }
}

const listOf = (roster: Roster): string =>
  addressesIn(roster)
    .map((node) => `${node.id}=${addressText(node)}`)
    .join(",");
