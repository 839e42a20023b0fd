// The inventory of everything that the operator of a fleet has set up. The checks compare the real clusters with it.
//
// A `Store` has one cluster, or several if it is sharded. A step "claims", or locks, what it changes.

import type { NodeAddress } from "../../../server/internal.js";
import { shardOf } from "../../../shards/internal.js";
import type { Machine } from "../../../sim/internal.js";
import type { NodeSettings } from "../nodes/index.js";
import type { Feature } from "./features.js";
import { Ledger } from "./ledger.js";
import type { StorePlan } from "./plan.js";

export const textOf = ({ host, port }: NodeAddress): string => `${host}:${port}`;

/** A node as the operator has configured it on a machine, like a unit of a service manager. */
export interface Service {
  readonly site: Site;
  machine: Machine;
  address: NodeAddress;
  settings: NodeSettings & { readonly dataDir: string };
  isVoter: boolean;
  /** Whether the operator has asked for the node's removal, so that it may exit. */
  isRemoved: boolean;
  /** Whether the operator has removed some of the node's files, so that it may exit with advice. */
  hasLostData: boolean;
  /**
   * Whether an earlier directory of the node has returned. The node exits at its start if no majority confirms that it
   * may use the directory.
   */
  mayBeOutdated?: boolean;
}

export const directoryOf = ({ settings, address }: Service): string => `${settings.dataDir}/node-${address.id}`;
export const nameOf = ({ site, address }: Service): string => `${site.name} node ${address.id} (${address.host})`;

/** One cluster. */
export class Site {
  readonly name: string;
  readonly store: Store;
  /** Whether the cluster is a shard group of its store, under its own name. */
  isGroup = false;
  /** The members as of the last finished command. */
  readonly members: Service[] = [];
  /** The nodes that have been started to join, and are no members yet. */
  readonly joiners = new Set<Service>();
  /** The addresses of former members. */
  readonly former: NodeAddress[] = [];
  /** For each machine whose disk a fault has filled, when that fault ended. It is Infinity while the fault lasts. */
  readonly fullUntilMs = new Map<Machine, number>();
  /** The operator's commands that are running on this cluster. */
  commands = 0;
  /** Called before a replica of this cluster is rebuilt. */
  onRebuild: ((member: Service) => void) | undefined;

  constructor(name: string, store: Store) {
    this.name = name;
    this.store = store;
  }

  get voters(): Service[] {
    return this.members.filter(({ isVoter }) => isVoter);
  }

  get nodes(): NodeAddress[] {
    return this.members.map(({ address }) => address);
  }

  get addresses(): string[] {
    return this.nodes.map(textOf);
  }
}

/** A user other than the programs' own. */
export interface Guest {
  readonly secret: string;
  /** The key prefixes that the user may write. */
  readonly write: readonly string[];
}

/** A backup, with what the operator knew when it was taken. */
export interface Backup {
  readonly bytes: readonly Uint8Array[];
  readonly beganAtMs: number;
  /** The clusters in the file, the one with the map first. */
  readonly sites: readonly Pick<Site, "name" | "isGroup">[];
  readonly guests: ReadonlyMap<string, Guest>;
}

/** A plain or sharded store. */
export class Store {
  readonly name: string;
  readonly plan: StorePlan;
  /** The clusters, the one with the map first. */
  sites: Site[] = [];
  readonly ledger = new Ledger();
  /** The secret of the programs' user. */
  secret = "";
  /** The other users, by name. A step that changes them claims this map. */
  readonly guests = new Map<string, Guest>();
  /** The secrets that have been replaced, or whose user has been removed. */
  readonly revoked = new Set<string>();
  /** A step that changes the shard groups, or depends on them, claims this object. */
  readonly shardMap = { groupsMade: 0, haveGroupsLeft: false };
  backup: Backup | null = null;
  restores = 0;
  /** For each shard that was lost with its group, when it had an owner again. */
  readonly lostUntilMs = new Map<number, number>();
  /** Whether a step has made replicas differ. Until then, a node's report that replicas differ is a false alarm. */
  mayDiverge = false;
  /**
   * Whether a step has filled disks. Writes may have been refused since, and snapshots may lack the history of changes
   * that watches read.
   */
  hasFullDisks = false;
  /** The steps and circumstances that have touched this store, for the coverage report. */
  readonly features = new Set<Feature>();

  constructor(name: string, plan: StorePlan) {
    this.name = name;
    this.plan = plan;
  }

  get home(): Site {
    return this.sites[0] as Site;
  }

  get groups(): Site[] {
    return this.sites.filter(({ isGroup }) => isGroup);
  }

  get isSharded(): boolean {
    return this.plan.shards > 0;
  }

  /** Returns whether a key's shard has been lost at some moment since this time. */
  wasLost(key: string, sinceMs: number): boolean {
    return this.isSharded && (this.lostUntilMs.get(shardOf(key, this.plan.shards)) ?? -Infinity) >= sinceMs;
  }

  /** Everything that a step claims if no other step may touch the store meanwhile. */
  get whole(): object[] {
    return [this.shardMap, this.guests, ...this.sites];
  }
}
