// The server of the MyPaxos-style API (see README.md). A `PaxosNode` wraps an ordinary kvraft node, whose groups are
// numbered, and pass each committed item to a callback of the program (callback.ts).

import { EventEmitter } from "node:events";

import { checkIsOptions, InvalidArgumentError } from "../../runtime/index.js";
import type { CloseOptions, NodeOptions } from "../node/options.js";
import { ConfigError } from "../config/error.js";
import type { NodeConfig } from "../config/settings.js";
import type { KvNode } from "../node/node.js";
import type { NodeStatus } from "../protocol/status.js";
import { makeNode } from "../node/start.js";
import { CallbackMachine, isCommand, type PaxosCallback, type PaxosStateMachine } from "./callback.js";
import { oldFormat } from "./old/format-1.js";
import { paxosSettings, resolvePaxosConfig, type PaxosConfig, type PaxosSettings } from "./config.js";
import { checkGroupId, groupIdOf, groupName } from "./groups.js";

/** The options of `startNode` that a MyPaxos configuration does not cover. `engine` defaults to "paxos". */
export interface PaxosNodeOptions
  extends
    Omit<NodeConfig, keyof PaxosConfig | "electionTimeout" | "heartbeatInterval" | "groups" | "logLevel">,
    Pick<NodeOptions, "measure" | "logger" | "runtime" | "disk" | "sockets" | "limits"> {
  /** The groups by id, as `setGroupId` takes them. Every node needs the same ids. */
  readonly groups?: Readonly<Record<number, PaxosCallback | PaxosStateMachine>>;
}

/** The events that a `PaxosNode` emits, with the arguments of their listeners. */
export interface PaxosNodeEvents {
  /** A group's leader has changed. `leader` is its node id, or null while no leader is known. */
  leader: [{ group: number; leader: number | null; term: number }];
  /**
   * A group has stopped on this node because its callback or disk failed or its data were lost. Other groups keep
   * running.
   */
  failure: [error: Error, group: number];
}

/** `isOpen` lets clients in other processes call the group. `old` reads the data that version 0.1 wrote. */
const GROUP_SETTINGS = { isOpen: true, isCommand, isQuery: () => false, old: oldFormat };
/** A `maxRaftState` of -1 turns snapshots off. */
const WITHOUT_SNAPSHOTS = { ...GROUP_SETTINGS, maxRaftState: -1 };

/**
 * One node of a cluster with several groups. Each group is an independent log with its own callback, and all share one
 * process and port. Close the node, or the process does not exit.
 */
export class PaxosNode extends EventEmitter<PaxosNodeEvents> implements AsyncDisposable {
  readonly id: number;
  readonly #settings: PaxosSettings;
  readonly #options: Omit<PaxosNodeOptions, "groups">;
  readonly #machines = new Map<number, CallbackMachine>();
  #node: KvNode | undefined;
  #starting: Promise<KvNode> | undefined;

  /**
   * `config` is a `PaxosConfig` or the path of a file that holds one.
   * @throws ConfigError (CONFIG) naming the field and the file.
   */
  constructor(config: string | PaxosConfig, options: PaxosNodeOptions = {}) {
    super();
    checkIsOptions("PaxosNode", options);

    rejectMisplacedSettings(config, options);

    const { groups = {}, ...rest } = options;
    this.#settings = resolvePaxosConfig(config);
    this.#options = rest;
    this.id = this.#settings.myid;
    for (const [id, callback] of Object.entries(groups)) this.setGroupId(Number(id), callback);
  }

  /**
   * Adds the group `id` to this node, and registers its callback. Call it once for each group, before `start`.
   * @throws InvalidArgumentError
   */
  setGroupId(id: number, callback: PaxosCallback | PaxosStateMachine): this {
    checkGroupId(id);
    checkCallback(id, callback);
    if (this.#starting !== undefined) {
      throw new InvalidArgumentError(`group ${id}: this node has started; call setGroupId before start()`);
    }
    if (this.#machines.has(id)) throw new InvalidArgumentError(`group ${id} has a callback already`);
    this.#machines.set(id, new CallbackMachine(id, callback));
    return this;
  }

  /**
   * Opens the data directory, connects to the peers and listens. It does not wait for a quorum; client calls do. At a
   * cluster's first start, they wait for all nodes.
   * @throws ConfigError if there is no group, and everything that `startNode` throws.
   */
  async start(): Promise<this> {
    if (this.#starting !== undefined) throw new InvalidArgumentError("start() was already called; create a new node");
    if (this.#machines.size === 0) {
      throw new ConfigError("groups", "this node has no group; call setGroupId(id, callback)");
    }
    this.#starting = this.#start();
    await this.#starting;
    return this;
  }

  async #start(): Promise<KvNode> {
    const stateMachines: Record<string, CallbackMachine> = {};
    const groupSettings: Record<string, typeof GROUP_SETTINGS> = {};
    for (const [id, machine] of this.#machines) {
      stateMachines[groupName(id)] = machine;
      groupSettings[groupName(id)] = machine.hasSnapshots ? GROUP_SETTINGS : WITHOUT_SNAPSHOTS;
    }

    const node = makeNode({
      engine: "paxos",
      ...this.#options,
      ...this.#settings,
      // `groups` names the key/value groups, and this node has none. Each of `stateMachines` makes a group of its own.
      groups: [],
      stateMachines,
      groupSettings,
    });

    node.on("error", (error, group) => this.emit("failure", error, groupIdOf(group)));
    node.on("leader", ({ group, ...rest }) => this.emit("leader", { group: groupIdOf(group), ...rest }));
    this.#node = await node.start();
    return node;
  }

  /** The address that the node listens on. */
  get address(): { readonly host: string; readonly port: number } {
    return this.#started().address;
  }

  /** Returns the id of a group's leader, as far as this node knows. */
  leaderOf(group: number): number | null {
    checkGroupId(group);
    return this.#started().leaderOf(groupName(group));
  }

  /**
   * Returns the node's status. Its `groups` are named "group-1" and so on, and a stopped group has the reason in
   * `failure`.
   */
  status(): NodeStatus {
    return this.#started().status();
  }

  /** Shuts the node down gracefully; see `KvNode.close`. */
  async close(options?: CloseOptions): Promise<void> {
    const node = await this.#starting?.catch(() => undefined);
    await node?.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #started(): KvNode {
    if (this.#node === undefined) throw new InvalidArgumentError("this node has not started; call start()");
    return this.#node;
  }
}

/**
 * Rejects a setting that belongs in `config` but was passed in `options`, because `config` would silently override it.
 * The same value in both is harmless. All other options are validated when the node starts.
 */
function rejectMisplacedSettings(config: string | PaxosConfig, options: PaxosNodeOptions): void {
  for (const [name, inMyPaxos] of Object.entries({
    electionTimeout: "timeout",
    heartbeatInterval: "learningInterval",
  })) {
    if (Reflect.get(options, name) === undefined) continue;
    throw new ConfigError(
      name,
      `${name} is not an option of PaxosNode; set ${inMyPaxos} in the configuration, the first argument`,
    );
  }
  for (const name of Object.keys(paxosSettings)) {
    const inOptions: unknown = Reflect.get(options, name);
    if (inOptions === undefined) continue;
    // If `config` is a path, this finds nothing, because the file has not been read yet.
    const inConfig: unknown = Reflect.get(Object(config), name);
    if (inOptions === inConfig) continue;
    throw new ConfigError(
      name,
      `${name} is not an option of PaxosNode; put it in the configuration, the first argument`,
    );
  }
}

const isAsync = (code: unknown): boolean => (code as object).constructor.name === "AsyncFunction";

function checkCallback(id: number, callback: unknown): void {
  const methods = typeof callback === "object" && callback !== null ? (callback as Record<string, unknown>) : {};
  const isStateMachine = ["apply", "snapshot", "restore"].every((name) => typeof methods[name] === "function");
  if (typeof callback !== "function" && !isStateMachine) {
    throw new InvalidArgumentError(`group ${id} needs a function (bytes) => result, or { apply, snapshot, restore }`);
  }

  const functions = isStateMachine ? [methods["apply"], methods["snapshot"], methods["restore"]] : [callback];
  if (functions.some(isAsync)) {
    throw new InvalidArgumentError(
      `the callback of group ${id} must be synchronous: items are applied one after the other, and each result must be ` +
        `there before the next one`,
    );
  }
}
