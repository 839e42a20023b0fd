import { mustBe } from "../runtime/index.js";
import { ConfigError, configured } from "./config-error.js";
import { resolveNode } from "./config.js";
import type { AnyOnePieceMachine } from "./deprecated.js";
import { KvNode } from "./node.js";
import type { NodeOptions } from "./node-options.js";
import { checkGroupName, nameCheck } from "./settings.js";

/** The options of the overload that gives parameter types to inline state machines of the old shape. */
interface OnePieceNodeOptions extends Omit<NodeOptions, "stateMachines"> {
  readonly stateMachines: Readonly<Record<string, AnyOnePieceMachine & { readonly query?: never }>>;
}

/** @deprecated Give each state machine the shape of `StateMachine` in "kvraft/service": `query`, and snapshots in parts. */
export function startNode(options: OnePieceNodeOptions): Promise<KvNode>;
/**
 * Starts one node of a cluster in this process: opens its data, connects to the other nodes, listens. It does not wait
 * for the others: calls do.
 * @throws ConfigError (CONFIG) naming the field; UnsafeBindError (UNSAFE_BIND); ListenError (LISTEN_FAILED);
 * DirectoryLockedError (DIRECTORY_LOCKED); WrongDirectoryError (WRONG_DIRECTORY); CorruptLogError (CORRUPT_LOG),
 * FormatTooNewError (FORMAT_TOO_NEW), DiskFullError (DISK_FULL), DiskFailedError (DISK_FAILED).
 */
export function startNode(options: NodeOptions): Promise<KvNode>;
export async function startNode(options: NodeOptions): Promise<KvNode> {
  return makeNode(options).start();
}

/** A node that has not started yet: who listens to it from here on misses nothing. @throws ConfigError */
export function makeNode(options: NodeOptions): KvNode {
  const { stateMachines = {}, groupSettings: _g, services: _v, maxRaftStates: _x, ...others } = options;
  const { measure: _m, logger: _l, runtime: _r, disk: _d, sockets: _s, limits: _t, watch: _w, ...settings } = others;
  const config = resolveNode(settings);
  for (const [group, machine] of Object.entries(stateMachines)) {
    if (typeof machine?.apply !== "function") throw mustBe(`stateMachines.${group}`, "a state machine", machine);
    configured(() => checkGroupName(nameCheck(group, "stateMachines: group"), `stateMachines.${group}`, config.groups));
  }
  if (config.groups.length === 0 && Object.keys(stateMachines).length === 0) {
    throw new ConfigError("groups", "groups must name at least one group, or stateMachines give one");
  }
  for (const field of config.exposed) {
    options.logger?.warn(
      { field },
      `every user of this machine can read the file that ${field} names; chmod 600 ends that`,
    );
  }
  return new KvNode(config, options);
}
