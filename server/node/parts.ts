// The interface through which the code of a running node reaches the node's other parts. assembly.ts builds and
// implements it. A user of only a few parts names them, as in `Pick<NodeParts, "peers" | "logger">`.

import type { DesiredMembers } from "../../consensus/index.js";
import type { Front } from "../../etcd/index.js";
import type { Runtime } from "../../runtime/index.js";
import type {
  ConnectionBudget,
  ConnectOptions,
  Keyring,
  Logger,
  NodeCertificates,
  TransportServer,
} from "../../transport/index.js";
import type { NodeBackups } from "./backup/node-backups.js";
import type { ResolvedNode } from "../config/config.js";
import type { Group } from "./group/group.js";
import type { Identity } from "./identity/identity.js";
import type { HttpServer } from "./monitoring/http.js";
import type { NodeMetrics } from "./monitoring/metrics.js";
import type { SlownessWatch } from "./monitoring/slowness-watch.js";
import type { Peers } from "./peers/peers.js";
import type { EtcdStatus } from "../protocol/status.js";
import type { Access } from "./users/access.js";
import type { NodeCredentials } from "./users/node-credentials.js";
import type { Rotation } from "./users/rotation.js";
import type { SystemState } from "../system-group/system-state.js";
import type { UserStore } from "../system-group/users.js";
import type { EventRelay } from "./events.js";
import type { NodeFiles } from "./files/node-files.js";
import type { NodeSpace } from "./space/node-space.js";
import type { NodeOptions } from "./options.js";
import type { OwnClients } from "./own-clients.js";

/** A node's open port for etcd's API. */
export interface EtcdPort extends Pick<Front, "address" | "warmUp" | "compactPeriodically" | "close"> {
  /** The advertised URL. */
  readonly url: string;
  status(): EtcdStatus;
  refreshMembers(): Promise<void>;
}

/** The parts of a started node, which `Assembly` starts and closes. */
export interface NodeParts {
  readonly id: number;
  readonly config: ResolvedNode;
  readonly options: NodeOptions;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly startedAt: number;
  readonly slowness: SlownessWatch;
  readonly files: NodeFiles;
  readonly space: NodeSpace;
  readonly isClosing: boolean;
  readonly identity: Identity;
  readonly peers: Peers;
  readonly groups: ReadonlyMap<string, Group>;
  /** The groups that programs see. They include the system group only if the cluster has users. */
  readonly listed: ReadonlyMap<string, Group>;
  /** The state machine of the system group. */
  readonly systemState: SystemState;
  readonly membership: {
    desired(): DesiredMembers | null;
    isChanging(group: Group): boolean;
    readonly announcements: { obstacle(): string | undefined };
  };
  readonly backups: NodeBackups;
  readonly metrics: NodeMetrics | undefined;
  /** Aborted when the node begins to close. */
  readonly shutdown: AbortSignal;
  readonly clients: OwnClients;
  readonly users: UserStore | null;
  readonly credentials: NodeCredentials;
  readonly keyring: Keyring;
  readonly rotation: Pick<Rotation, "status" | "overview">;
  readonly access: Access;
  readonly knownNodes: NodeCertificates;
  readonly events: EventRelay;
  readonly transport: TransportServer;
  readonly transportOptions: Pick<ConnectOptions, "runtime" | "sockets" | "logger" | "limits" | "memory" | "keyring">;
  readonly connectionBudget: ConnectionBudget;
  readonly http: HttpServer | undefined;
  readonly etcd: EtcdPort | undefined;
  /** Returns metrics for a node that has no `metrics`. They lack the latencies. */
  makeMetrics(): NodeMetrics;
  /** @throws InvalidArgumentError if there is no such group. */
  group(name: string): Group;
}
