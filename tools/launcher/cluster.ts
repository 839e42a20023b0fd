// A cluster of real `kvraft serve` processes for tests and benchmarks, which start, kill and restart its nodes.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

import type { NodeAddress, NodeConfig } from "../../server/internal.js";
import { Program, type ProgramOptions } from "./program.js";
import { within } from "./waiting.js";

/**
 * The timeouts for a node's start and exit only catch a run that hangs. They leave room for a busy machine, and for a
 * node with a large state.
 */
const START_MS = 90_000;
const END_MS = 30_000;

const unclosed = new Set<LocalCluster>();
process.on("exit", () => unclosed.forEach(removeDirectory));

export interface LocalClusterOptions {
  /** The script of the `kvraft` command. */
  readonly script: string;
  readonly nodes: readonly NodeAddress[];
  /** The folder in which the cluster makes its directory. Default: the system's folder for temporary files. */
  readonly folder?: string;
}

/**
 * `kvraft serve` processes on this machine, whose configurations, data and logs share one new directory. Call
 * `configure` for a node before you start it. The processes and the directory are removed by `close`, or else when this
 * process exits.
 */
export class LocalCluster {
  readonly directory: string;
  readonly nodes: readonly NodeAddress[];
  /** Rejects if a node exits unexpectedly. */
  readonly broken: Promise<never>;
  /** By node id, the script of another build that the node runs from its next start on. */
  readonly scripts = new Map<number, string>();
  /** Set this to keep the directory for debugging. */
  isKept = false;
  /** Rejects `broken`. */
  protected fail: (error: Error) => void = () => {};
  readonly #script: string;
  readonly #running = new Map<number, Program>();
  /** The processes whose exit is expected, because their nodes are being removed. */
  readonly #retiring = new Set<Program>();
  /** All processes that have not exited, including those that do not count as running. */
  readonly #launched = new Set<Program>();

  /** Starts none of the nodes yet. */
  constructor({ script, nodes, folder = tmpdir() }: LocalClusterOptions) {
    this.#script = script;
    this.nodes = nodes;
    this.directory = mkdtempSync(resolve(folder, "kvraft-cluster-"));
    this.broken = new Promise((_, reject) => (this.fail = reject));
    // Only callers that race against this promise see the rejection.
    this.broken.catch(() => {});
    unclosed.add(this);
  }

  get ids(): number[] {
    return this.nodes.map(({ id }) => id);
  }

  get runningIds(): number[] {
    return [...this.#running.keys()];
  }

  /** Returns the ids of all other nodes. */
  others(...ids: readonly number[]): number[] {
    return this.ids.filter((id) => !ids.includes(id));
  }

  addressOf(id: number): string {
    const { host, port } = this.nodes.find((node) => node.id === id) as NodeAddress;
    return `${host}:${port}`;
  }

  /** Returns the nodes as the command line names them. */
  listOf(...ids: readonly number[]): string {
    return ids.map((id) => `${id}=${this.addressOf(id)}`).join(",");
  }

  configOf(id: number): string {
    return join(this.directory, `node-${id}.json`);
  }

  dataOf(id: number): string {
    return join(this.directory, "data", `node-${id}`);
  }

  logOf(id: number): string {
    return join(this.directory, `node-${id}.log`);
  }

  /** Writes a node's configuration file, which takes effect at its next start. */
  configure(id: number, settings: Partial<NodeConfig> = {}): void {
    const config: NodeConfig = { nodes: this.nodes, ...settings, myid: id, dataDir: "data" };
    writeFileSync(this.configOf(id), JSON.stringify(config, null, 2));
  }

  /** Starts a node, and resolves once it listens. */
  async start(id: number, ...flags: readonly string[]): Promise<Program> {
    const program = this.launch(id, flags);
    this.#running.set(id, program);
    void program.ended.then((how) => {
      if (this.#running.get(id) !== program) return;
      if (this.#retiring.has(program)) {
        this.#remove(id);
      } else {
        this.fail(new Error(`node ${id} has ended by itself (${how})`));
      }
    });
    const ready = program.event(({ type }) => type === "ready");
    await within(START_MS, `node ${id} serves`, ready);
    return program;
  }

  async startAll(): Promise<void> {
    await Promise.all(this.ids.map((id) => this.start(id)));
  }

  /** Starts a node's process, whose exit does not count as a failure. */
  launch(id: number, flags: readonly string[] = []): Program {
    // The user's own settings must not reach these nodes.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("KVRAFT_")));
    const script = this.scripts.get(id) ?? this.#script;
    const options = { name: `node ${id}`, script, env, logFile: this.logOf(id), ...this.optionsOf(id) };
    const program = new Program([...this.argumentsOf(id), ...flags], options);
    this.#launched.add(program);
    void program.ended.then(() => this.#launched.delete(program));
    return program;
  }

  running(id: number): Program {
    const program = this.#running.get(id);
    if (program === undefined) throw new Error(`node ${id} is not running`);
    return program;
  }

  /**
   * Returns the process of a node that is about to be removed from the cluster. Its exit no longer counts as a failure.
   */
  retire(id: number): Program {
    const program = this.running(id);
    this.#retiring.add(program);
    return program;
  }

  /**
   * Sends SIGKILL to these nodes at the same moment, and resolves once they are gone. Throws if one had ended by
   * itself.
   */
  kill(...ids: readonly number[]): Promise<void> {
    return this.#end(ids, "SIGKILL", "SIGKILL");
  }

  /** Sends SIGTERM to these nodes, which must exit with code 0. */
  terminate(...ids: readonly number[]): Promise<void> {
    return this.#end(ids, "SIGTERM", 0);
  }

  /** Kills all processes, and removes the directory unless it is kept. */
  async close(): Promise<void> {
    this.#running.clear();
    await Promise.all(Array.from(this.#launched, (program) => program.kill()));
    unclosed.delete(this);
    removeDirectory(this);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Returns the arguments with which a node starts. */
  protected argumentsOf(id: number): readonly string[] {
    return ["serve", "--config", this.configOf(id)];
  }

  /** Returns further options for a node's process. */
  protected optionsOf(_id: number): Partial<ProgramOptions> {
    return {};
  }

  /** Called when a node stops counting as running, which may be before its process has ended. */
  protected onDown(_id: number): void {}

  #remove(id: number): void {
    this.#running.delete(id);
    this.onDown(id);
  }

  async #end(ids: readonly number[], signal: NodeJS.Signals, expected: number | string): Promise<void> {
    const programs = ids.map((id) => this.running(id));
    for (const id of ids) this.#remove(id);
    const ending = Promise.all(programs.map((program) => program.kill(signal)));
    const ends = await within(END_MS, `nodes ${ids.join(", ")} end after ${signal}`, ending);
    for (const [i, { name, tail }] of programs.entries()) {
      if (ends[i] !== expected) throw new Error(`after ${signal}, ${name} ended with ${ends[i]}\n${tail}`);
    }
  }
}

function removeDirectory({ directory, isKept }: LocalCluster): void {
  // A process that has just been killed may still create a file.
  if (!isKept) rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
}
