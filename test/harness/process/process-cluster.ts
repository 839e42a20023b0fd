import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { onTestFinished } from "vitest";

import type { Links } from "../../../bench/links.js";
import { concatBytes } from "../../../runtime/index.js";
import { connect, type GroupStatus, type KvClient, type NodeAddress, type NodeConfig } from "../../../server/index.js";
import { Directory } from "../../../storage/files.js";
import { parseNames } from "../../../storage/format.js";
import { nodeDisk } from "../../../storage/index.js";
import { openSnapshot } from "../../../storage/snapshots.js";
import { until, within } from "../waiting.js";
import { Program, PROGRAM, type Json, type ProgramOptions } from "./processes.js";

/** The startup timeout is long, because processes start slowly on a busy machine. */
const START_MS = 20_000;
const ELECTION_MS = 20_000;
const SAME_MS = 30_000;
const END_MS = 15_000;
const STATUS_MS = 1000;
const CHANGE_MS = 15_000;
const GROUP = "kv";
/** This many lines of a node's log go into the message of a failure. */
const LAST_LINES = 8;

export interface ProcessClusterOptions {
  readonly settings?: Partial<NodeConfig>;
  /** The network between the nodes. */
  readonly links: Pick<Links, "nodes" | "addressesFor">;
  /** Returns a command prefix that puts the node's data directory on a file system which others reach through /proc. */
  readonly starterFor?: ((directory: string) => readonly string[]) | undefined;
  /** The nodes that `startAll` does not start. */
  readonly startsLater?: readonly number[];
}

interface Claim {
  readonly id: number;
  readonly term: number;
}

/**
 * A cluster of `kvraft serve` processes. Data and logs share one directory, which is kept if the test fails. The cluster
 * parses the nodes' logs to track the leader, and to detect two leaders in one term.
 */
export class ProcessCluster {
  readonly directory: string;
  readonly nodes: readonly NodeAddress[];
  /** Rejects if a node exits unexpectedly, or if two nodes lead the same term. */
  readonly broken: Promise<never>;
  /** By node id, the script of another build that the node runs from its next start on. */
  readonly scripts = new Map<number, string>();
  readonly #options: ProcessClusterOptions;
  readonly #running = new Map<number, Program>();
  readonly #claims = new Map<number, number>();
  readonly #retiring = new Set<Program>();
  #leader: Claim | undefined;
  #generation = 0;
  #break: (error: Error) => void = () => {};
  #isKept = false;

  readonly #client: KvClient;

  /** Starts none of the nodes yet. */
  constructor(options: ProcessClusterOptions) {
    const { settings, links } = options;
    this.#options = options;
    this.nodes = links.nodes;
    this.#client = this.connect();
    this.directory = mkdtempSync(join(tmpdir(), "kvraft-crash-"));
    this.broken = new Promise((_, reject) => {
      this.#break = reject;
    });
    // The test races against this promise, so a rejection after the test has ended is ignored.
    this.broken.catch(() => {});
    onTestFinished(async () => {
      await this.#client.close();
      if (!this.#isKept) rmSync(this.directory, { recursive: true, force: true });
    });
    for (const id of this.ids) {
      mkdirSync(this.dataOf(id), { recursive: true });
      const config: NodeConfig = {
        timeout: 300,
        ...settings,
        nodes: links.addressesFor(id),
        myid: id,
        dataDir: "data",
      };
      writeFileSync(this.configOf(id), JSON.stringify(config, null, 2));
    }
  }

  /** Starts the nodes, and resolves once there is a leader. */
  async startAll(): Promise<void> {
    await Promise.all(this.others(...(this.#options.startsLater ?? [])).map((id) => this.start(id)));
    await this.leader();
  }

  get ids(): number[] {
    return this.nodes.map(({ id }) => id);
  }

  /** Returns the ids of all other nodes. */
  others(...ids: readonly number[]): number[] {
    return this.ids.filter((id) => !ids.includes(id));
  }

  configOf(id: number): string {
    return join(this.directory, `node-${id}.json`);
  }

  dataOf(id: number): string {
    return join(this.directory, "data", `node-${id}`);
  }

  /** Returns the path to a node's data directory when that is on a file system private to its process. */
  liveDataOf(id: number): string {
    if (this.#options.starterFor === undefined) return this.dataOf(id);
    return join(`/proc/${this.running(id).pid}/root`, this.dataOf(id));
  }

  logOf(id: number): string {
    return join(this.directory, `node-${id}.log`);
  }

  /** Returns a client of all nodes, or of `ids`. The caller must close it. */
  connect(ids: readonly number[] = this.ids): KvClient {
    const secret = this.#options.settings?.secret;
    return connect({ nodes: this.nodes.filter(({ id }) => ids.includes(id)), ...(secret !== undefined && { secret }) });
  }

  // ---- processes ----------------------------------------------------------------------------------------------------------

  /** Starts a node, and resolves once it is serving. */
  async start(id: number, ...flags: readonly string[]): Promise<Program> {
    const program = this.launch(id, flags);
    this.#running.set(id, program);
    void program.ended.then((how) => {
      if (this.#running.get(id) !== program) return;
      if (!this.#retiring.has(program)) return this.#break(new Error(`node ${id} has ended by itself (${how})`));
      this.#running.delete(id);
      this.leaderTaken(id);
    });
    await within(
      START_MS,
      `node ${id} serves`,
      program.event(({ type }) => type === "ready"),
    );
    return program;
  }

  /** Starts a node's process, whose exit does not count as a failure. */
  launch(id: number, flags: readonly string[] = []): Program {
    const starter = this.#options.starterFor?.(this.dataOf(id));
    const options: ProgramOptions = {
      script: this.scripts.get(id) ?? PROGRAM,
      logFile: this.logOf(id),
      onErrorLine: (line) => this.#heard(id, line),
      ...(starter !== undefined && { starter }),
    };
    return new Program(["serve", "--config", this.configOf(id), ...flags], options);
  }

  running(id: number): Program {
    const program = this.#running.get(id);
    if (program === undefined) throw new Error(`node ${id} is not running`);
    return program;
  }

  /** SIGKILL, all of them at the same moment. Resolves once they are gone. */
  async kill(...ids: readonly number[]): Promise<void> {
    const programs = ids.map((id) => this.running(id));
    for (const id of ids) {
      this.#running.delete(id);
      this.leaderTaken(id);
    }
    for (const program of programs) program.signal("SIGKILL");
    const ends = await within(END_MS, `nodes ${ids.join(", ")} end`, Promise.all(programs.map(({ ended }) => ended)));
    if (ends.some((how) => how !== "SIGKILL")) throw new Error(`killed, they ended with ${ends.join(", ")}`);
  }

  /** Sends SIGTERM to one node, which must exit with code 0. */
  async terminate(id: number): Promise<void> {
    const program = this.running(id);
    this.#running.delete(id);
    this.leaderTaken(id);
    program.signal("SIGTERM");
    const how = await within(END_MS, `node ${id} ends after SIGTERM`, program.ended);
    if (how !== 0) throw new Error(`after SIGTERM node ${id} ended with ${how}`);
  }

  /** Sends SIGTERM to all running nodes, which must exit cleanly. */
  async stop(): Promise<void> {
    await this.#client.close();
    const programs = [...this.#running.values()];
    this.#running.clear();
    for (const program of programs) program.signal("SIGTERM");
    const ends = await within(END_MS, "all nodes end after SIGTERM", Promise.all(programs.map(({ ended }) => ended)));
    if (ends.some((how) => how !== 0)) throw new Error(`after SIGTERM the nodes ended with ${ends.join(", ")}`);
  }

  // ---- members ------------------------------------------------------------------------------------------------------------

  /** The generation of the last change of members that a leader has logged as accepted. */
  get generation(): number {
    return this.#generation;
  }

  addressOf(id: number): string {
    const { host, port } = this.nodes.find((node) => node.id === id) as NodeAddress;
    return `${host}:${port}`;
  }

  /** Returns the nodes as the command line names them. */
  listOf(...ids: readonly number[]): string {
    return ids.map((id) => `${id}=${this.addressOf(id)}`).join(",");
  }

  /** Returns the process of a node that is about to be removed. Its exit no longer counts as a failure. */
  retire(id: number): Program {
    const program = this.running(id);
    this.#retiring.add(program);
    return program;
  }

  /** Deletes the data of a node that is not running. */
  wipe(id: number): void {
    rmSync(this.dataOf(id), { recursive: true });
  }

  // ---- leaders ------------------------------------------------------------------------------------------------------------

  /** The leader of a term above `above`, as soon as there is one. */
  leader(above = 0): Promise<Claim> {
    return until(ELECTION_MS, `a leader of a term above ${above}`, () =>
      this.#leader !== undefined && this.#leader.term > above ? this.#leader : undefined,
    );
  }

  /** Records that node `id` is no longer the leader, even if it believes that it is. */
  leaderTaken(id: number): void {
    if (this.#leader?.id === id) this.#leader = undefined;
  }

  #heard(id: number, line: string): void {
    if (!line.startsWith("{")) return;
    const { audit, generation, group, leader, term } = JSON.parse(line) as Json;
    if (audit === true && typeof generation === "number") this.#generation = Math.max(this.#generation, generation);
    if (group !== GROUP || typeof term !== "number" || leader === undefined) return;
    if (leader !== id) {
      // A log line about an earlier term predates a kill.
      if (this.#leader?.id === id && term >= this.#leader.term) this.leaderTaken(id);
      return;
    }
    const before = this.#claims.get(term);
    if (before !== undefined && before !== id)
      this.#break(new Error(`nodes ${before} and ${id} both lead term ${term}`));
    this.#claims.set(term, id);
    // Ignore late log lines from a node that has since been killed.
    if (!this.#running.has(id) || term <= (this.#leader?.term ?? 0)) return;
    this.#leader = { id, term };
  }

  // ---- state --------------------------------------------------------------------------------------------------------------

  async #groups(client = this.#client): Promise<(GroupStatus | undefined)[]> {
    const answers = await client.status({ timeoutMs: STATUS_MS });
    return answers.map(({ status }) => status?.groups[GROUP]);
  }

  /** Returns the status of a node's group, or undefined if the node does not reply. */
  async statusOf(id: number): Promise<GroupStatus | undefined> {
    await using client = this.connect([id]);
    return (await this.#groups(client))[0];
  }

  /** Resolves to the status of a node's group once it `isSo`. */
  async until(id: number, what: string, isSo: (group: GroupStatus) => boolean): Promise<GroupStatus> {
    // A client of all nodes would wait for the status of each node that is down, too.
    await using client = this.connect([id]);
    return await until(CHANGE_MS, `node ${id} ${what}`, async () => {
      const [group] = await this.#groups(client);
      return group !== undefined && isSo(group) && group;
    });
  }

  /** Resolves once all nodes follow one leader, and have stored and applied the same up to the end. */
  async allTheSame(): Promise<void> {
    let seen = "no status";
    const same = until(SAME_MS, "all replicas are the same", async () => {
      const views = (await this.#groups()).map((group) => group && viewOf(group));
      seen = JSON.stringify(views);
      return views.every(
        (view) => view !== undefined && isDone(view) && JSON.stringify(view) === JSON.stringify(views[0]),
      );
    });
    await same.catch((error: Error) => {
      error.message += `; seen last: ${seen}`;
      throw error;
    });
  }

  /** Every node takes a snapshot of the same state; resolves to what these hold. */
  snapshots(): Promise<Uint8Array[]> {
    return until(2 * SAME_MS, "all nodes have snapshots of the same entry", async () => {
      await this.allTheSame();
      for (const id of this.ids) await this.#client.snapshot(id);
      const groups = await this.#groups();
      // The engine has the snapshot before the disk does. Compare the last command's index, not a new leader's no-op.
      const index = groups[0]?.snapshotIndex ?? 0;
      const isThere = (group: GroupStatus | undefined): boolean =>
        group?.snapshotIndex === index && group.disk?.isSavingSnapshot === false;
      if (index === 0 || !groups.every(isThere)) return false;
      return Promise.all(this.ids.map((id) => snapshotIn(join(this.liveDataOf(id), GROUP))));
    });
  }

  // ---- failures -----------------------------------------------------------------------------------------------------------

  /** Stops all nodes and keeps their files for debugging. Returns the directory and the nodes' last log lines. */
  keep(): string {
    this.#isKept = true;
    for (const id of this.#running.keys()) {
      const live = this.liveDataOf(id);
      if (live !== this.dataOf(id) && existsSync(live))
        cpSync(live, this.dataOf(id), { recursive: true, filter: isFile });
    }
    for (const program of this.#running.values()) program.signal("SIGKILL");
    const logs = this.ids.map((id) => {
      const lines = this.#running.get(id)?.errors.split("\n").slice(-LAST_LINES) ?? ["(not running)"];
      return [`node ${id}${existsSync(this.logOf(id)) ? `, ${this.logOf(id)}` : ""}:`, ...lines].join("\n  ");
    });
    this.#running.clear();
    return [`data, configurations and logs are kept in ${this.directory}`, ...logs].join("\n");
  }
}

/** Returns the content of the snapshot in a directory, without the engine-specific header. */
async function snapshotIn(directory: string): Promise<Uint8Array> {
  const [index = 0] = parseNames(readdirSync(directory)).snapshots;
  const { snapshot, file } = await openSnapshot(new Directory(directory, nodeDisk), index);
  await file.close();
  return concatBytes(snapshot.data.parts);
}

/** Whether the path is a regular file. A directory's lock is a socket, and so is not. */
function isFile(path: string): boolean {
  return !path.endsWith(".sock");
}

function viewOf({ term, leader, commitIndex, appliedIndex, durableIndex, lastIndex, lastTerm, store }: GroupStatus) {
  return { term, leader, commitIndex, appliedIndex, durableIndex, lastIndex, lastTerm, store };
}

function isDone({ leader, commitIndex, appliedIndex, durableIndex, lastIndex }: ReturnType<typeof viewOf>): boolean {
  return leader !== null && [commitIndex, appliedIndex, durableIndex].every((index) => index === lastIndex);
}
