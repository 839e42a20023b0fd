// The options and helpers that joining.ts, staying.ts and moves.ts share. Those files make a node a member of its
// cluster, notice when it is removed, and follow members whose address has changed.

import type { MemberList, ReplicatedLog } from "../../consensus/index.js";
import type { Clock } from "../../runtime/index.js";
import type { Logger } from "../../transport/index.js";
import type { ClientFlags } from "../config/client-flags.js";
import type { ResolvedNode } from "../config/config.js";
import type { NodeAddress } from "../config/settings.js";
import { diskFullGuard, type AdmissionFilter } from "../identity/admission.js";
import type { Identity } from "../identity/identity.js";
import type { Peers } from "../peers/peers.js";
import type { Capacity, Self, Standing } from "../protocol/standing.js";

/** The replicated state that `Joining` reads and changes. */
export interface JoiningCluster {
  /** The logs of the groups that have begun. */
  readonly logs: readonly ReplicatedLog[];
  /** The names of all groups. */
  readonly groups: readonly string[];
  /** Returns the lowest cluster version among the groups. */
  version(): number;
  /**
   * Returns the highest cluster version of any group. After a restart, a group without a leader has not applied its own
   * yet.
   */
  reachedVersion(): number;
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
