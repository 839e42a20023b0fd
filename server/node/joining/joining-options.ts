// The options and helpers that joining.ts, staying.ts, rivals.ts and moves.ts share. Those files make a node a member
// of its cluster, notice when it is removed, and follow members whose address has changed.

import type { MemberList, ReplicatedLog } from "../../../consensus/index.js";
import type { Clock } from "../../../runtime/index.js";
import type { Logger } from "../../../transport/index.js";
import { addressText } from "../../config/address-text.js";
import type { ClientFlags } from "../../config/client-flags.js";
import type { ResolvedNode } from "../../config/config.js";
import type { NodeAddress } from "../../config/settings.js";
import type { AdmissionFilter } from "./admission-filter.js";
import type { Identity } from "../identity/identity.js";
import type { diskFullGuard } from "./seek-admission.js";
import type { Peers } from "../peers/peers.js";
import type { Report } from "./reports.js";
import { intendedOf, namesExactly, type Capacity, type Self, type Standing } from "../../protocol/standing.js";

/** The replicated state that `Joining` reads and changes. */
export interface JoiningCluster {
  /** The logs of the groups that have begun. */
  readonly logs: readonly ReplicatedLog[];
  /** The names of all groups. */
  readonly groups: readonly string[];
  /** Returns the lowest cluster version among the groups. */
  version(): number;
  desired(): MemberList | null;
  /** Passes on the desired members that a peer has applied. */
  hear(desired: MemberList): void;
  /**
   * Asks a joining `node` to describe itself, on behalf of the leader, which cannot dial a node that has its own id.
   */
  probe(node: NodeAddress): Promise<unknown>;
  /** Makes `node`, with its present data directory, a desired member, in place of the one with the same id. */
  replace(node: NodeAddress): Promise<unknown>;
}

export interface JoiningOptions {
  readonly identity: Identity;
  readonly config: ResolvedNode;
  readonly peers: Peers;
  readonly admission: AdmissionFilter;
  readonly cluster: JoiningCluster;
  readonly measure: () => Promise<Capacity>;
  readonly memory?: Standing["memory"];
  /** The settings that a suggested command needs to connect to the cluster from this machine. */
  readonly clientFlags?: ClientFlags;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Runs a write to node.json, and resolves to whether it succeeded. */
export type Persist = ReturnType<typeof diskFullGuard>;

export function selfOf({ config, identity }: JoiningOptions): Self {
  return { id: config.myid, incarnation: identity.memberIncarnation };
}

/** Returns the committed and the latest members of each group. */
export function listsOf({ logs }: JoiningCluster): MemberList[] {
  return logs.map((log) => log.members()).flatMap(({ committed, latest }) => [committed, latest]);
}

/** Whether the report comes from a data directory that this node knows as a member's. */
export function knowsReporter({ cluster, identity }: JoiningOptions, { node: { id }, incarnation }: Report): boolean {
  const isListed = listsOf(cluster).some((list) => namesExactly(list, { id, incarnation }));
  return isListed || identity.incarnationOf(id) === incarnation;
}

/** Whether the reporter's cluster has, or is about to have, a member with this node's id and address. */
export function hasSuccessorHere({ config }: JoiningOptions, standing: Standing): boolean {
  const successor = intendedOf(standing).members.find(({ id }) => id === config.myid);
  return successor?.address === addressText(config.address);
}

/**
 * Returns the `--nodes` flag with which this node can find the reporter after a start on an empty directory. It returns
 * no flag if the configured `nodes` already include the reporter.
 */
export function flagsToReach({ config }: JoiningOptions, { node }: Report): string[] {
  const { nodes, address } = config;
  const nodeEntry = (each: Report["node"]): string => `${each.id}=${addressText(each)}`;
  return nodes.map(nodeEntry).includes(nodeEntry(node)) ? [] : ["--nodes", [address, node].map(nodeEntry).join(",")];
}
