import type { Clock, Runtime } from "../../runtime/index.js";
import type { ShardGroup } from "../../shards/internal.js";
import type { NodeStatus } from "../protocol/status.js";
import type { Admission, AdmitRequest } from "../protocol/shards.js";
import type { StoreRoutes } from "./store-routes.js";

/** The parts of a client of a group's cluster that show whether it is lost. */
export interface GroupProbe {
  statusOfAll(timeoutMs: number): Promise<readonly { readonly status: NodeStatus | null }[]>;
  close(): Promise<void>;
}

/** @internal The parts of a client that `ClusterShards` needs. */
export interface ShardsAccess<Client> {
  readonly routes: StoreRoutes;
  readonly clock: Clock;
  readonly runtime: Runtime;
  /** The key/value group that holds the map. */
  readonly group: string;
  /** Returns the addresses of the client's cluster. */
  readonly addresses: () => readonly string[];
  readonly admit: (request: AdmitRequest, timeoutMs: number) => Promise<Admission>;
  readonly connectTo: (group: ShardGroup) => Client & GroupProbe;
  /** Returns the status of any node of the client's cluster. */
  readonly status: (timeoutMs: number) => Promise<NodeStatus>;
}

/** @internal Only an abandonment needs these two parts, which release 0.2.0 did not ask for. */
export type BasicAccess<Client> = Omit<ShardsAccess<Client>, "runtime" | "status"> &
  Partial<Pick<ShardsAccess<Client>, "runtime" | "status">>;
