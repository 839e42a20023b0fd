import { cpSync, existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";

import { onTestFinished } from "vitest";

import type { Links } from "./links.js";
import { concatBytes } from "../../../runtime/index.js";
import { connect, type GroupStatus, type KvClient, type NodeConfig } from "../../../server/index.js";
import { Directory } from "../../../storage/files.js";
import { parseNames } from "../../../storage/file-names.js";
import { nodeDisk } from "../../../storage/index.js";
import { openSnapshot } from "../../../storage/snapshots/snapshots.js";
import { LocalCluster, until as poll, type Json, type ProgramOptions } from "../../../tools/launcher/index.js";
import { byDepth } from "../runner/depth.js";
import { until } from "../waiting.js";
import { PROGRAM } from "./processes.js";

const ELECTION_MS = 20_000;
const SAME_MS = 30_000;
const STATUS_MS = 1000;
const CHANGE_MS = 15_000;
const GROUP = "kv";

/** Settings for a story with many nodes or long waits, in which heartbeats would take much of the CPU time. */
export const FEW_HEARTBEATS: Partial<NodeConfig> = byDepth({ electionTimeout: 600, heartbeatInterval: 200 }, {});

export interface ProcessClusterOptions {
  readonly settings?: Partial<NodeConfig>;
  /** The network between the nodes. */
  readonly links: Pick<Links, "nodes" | "addressesFor">;
  /** Returns a command prefix that puts the node's data directory on a file system which others reach through /proc. */
  readonly starterFor?: ((directory: string) => readonly string[]) | undefined;
}

interface Claim {
  readonly id: number;
  readonly term: number;
}

/**
 * The cluster of one test. It parses the nodes' logs to track the leader, and rejects `broken` if two nodes lead the
 * same term.
 */
export class ProcessCluster extends LocalCluster {
  readonly #options: ProcessClusterOptions;
  readonly #client: KvClient;
  /** The leader of each term. */
  readonly #claims = new Map<number, number>();
  #leader: Claim | undefined;
  #generation = 0;

  /** Starts none of the nodes yet. */
  constructor(options: ProcessClusterOptions) {
    const { settings, links } = options;
    super({ script: PROGRAM, nodes: links.nodes });
    this.#options = options;
    this.#client = this.connect();
    onTestFinished(async () => {
      await this.#client.close();
      await this.close();
    });
    for (const id of this.ids) {
      mkdirSync(this.dataOf(id), { recursive: true });
      this.configure(id, { electionTimeout: 300, ...settings, nodes: links.addressesFor(id) });
    }
  }

  /** Starts the nodes, and resolves once there is a leader. */
  override async startAll(): Promise<void> {
    await super.startAll();
    await this.leader();
  }

  /** Returns the path to a node's data directory when that is on a file system private to its process. */
  liveDataOf(id: number): string {
    if (this.#options.starterFor === undefined) return this.dataOf(id);
    return join(`/proc/${this.running(id).pid}/root`, this.dataOf(id));
  }

  /** Returns a client of all nodes, or of `ids`. The caller must close it. */
  connect(ids: readonly number[] = this.ids): KvClient {
    const secret = this.#options.settings?.secret;
    return connect({ nodes: this.nodes.filter(({ id }) => ids.includes(id)), ...(secret !== undefined && { secret }) });
  }

  // ---- processes ----------------------------------------------------------------------------------------------------

  protected override optionsOf(id: number): Partial<ProgramOptions> {
    return { starter: this.#options.starterFor?.(this.dataOf(id)), onErrorLine: (line) => this.#heard(id, line) };
  }

  protected override onDown(id: number): void {
    this.leaderTaken(id);
  }

  /** Sends SIGTERM to all running nodes, which must exit cleanly. */
  async stop(): Promise<void> {
    await this.#client.close();
    await this.terminate(...this.runningIds);
  }

  // ---- members ------------------------------------------------------------------------------------------------------

  /** The generation of the last change of members that a leader has logged as accepted. */
  get generation(): number {
    return this.#generation;
  }

  /** Deletes the data of a node that is not running. */
  wipe(id: number): void {
    rmSync(this.dataOf(id), { recursive: true });
  }

  // ---- leaders ------------------------------------------------------------------------------------------------------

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
    if (before !== undefined && before !== id) this.fail(new Error(`nodes ${before} and ${id} both lead term ${term}`));
    this.#claims.set(term, id);
    // Ignore late log lines from a node that has since been killed.
    if (!this.runningIds.includes(id) || term <= (this.#leader?.term ?? 0)) return;
    this.#leader = { id, term };
  }

  // ---- state --------------------------------------------------------------------------------------------------------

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
    return await poll(CHANGE_MS, `node ${id} ${what}`, async () => {
      const [group] = await this.#groups(client);
      return group !== undefined && isSo(group) && group;
    });
  }

  /** Resolves once every running node may vote. A new node may not, until its peers have confirmed that it is new. */
  async allAdmitted(): Promise<void> {
    for (const id of this.runningIds) {
      await using client = this.connect([id]);
      await poll(CHANGE_MS, `node ${id} may vote`, async () => {
        const [{ status }] = await client.status({ timeoutMs: STATUS_MS });
        return status?.isAdmitted === true;
      });
    }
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

  // ---- failures -----------------------------------------------------------------------------------------------------

  /** Stops all nodes and keeps their files for debugging. Returns the directory and the nodes' last log lines. */
  keep(): string {
    this.isKept = true;
    for (const id of this.runningIds) {
      const live = this.liveDataOf(id);
      if (live !== this.dataOf(id) && existsSync(live)) {
        cpSync(live, this.dataOf(id), { recursive: true, filter: isFile });
      }
    }
    const programs = this.runningIds.map((id) => this.running(id));
    for (const program of programs) program.signal("SIGKILL");
    const logs = programs.map(({ tail }) => tail);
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
