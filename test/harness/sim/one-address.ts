import { forkRandom, type Sockets } from "../../../runtime/index.js";
import type { NodeAddress } from "../../../server/config/settings.js";
import { connect, type ClientSettings, type KvClient } from "../../../server/index.js";
import { socketsOf } from "../../../sim/internal.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";

/** The one address that the clients below are given. */
const FRONT = "front";
/** A simulated machine to which no packet gets through. */
const BLACK_HOLE = 900;

let machines = 100;

export interface Way extends ClientSettings {
  /** Picks the node for each new connection to the front address, as a load balancer or a tunnel does. */
  readonly pick: () => number;
  /** Returns where a connection to an advertised address ends. By default it ends nowhere, without an error. */
  readonly advertised?: (address: { host: string; port: number }) => { host: string; port: number };
}

/** Connects a client that knows one address. */
export function connectThrough(cluster: NodeCluster, { pick, advertised, ...settings }: Way): KvClient {
  const host = cluster.cluster.client(machines++);
  const hole = cluster.cluster.client(BLACK_HOLE);
  host.linkTo(hole).cut();
  const real = socketsOf(host);
  const sockets: Sockets = {
    makeListener: () => real.makeListener(),
    connect: (to) =>
      real.connect(
        to.host === FRONT
          ? (cluster.addresses[pick() - 1] as NodeAddress)
          : (advertised?.(to) ?? { host: hole.name, port: to.port }),
      ),
  };
  const { clock, random } = cluster.runtime;
  const runtime = { clock, random: forkRandom(random, "one address") };
  return connect(`${FRONT}:7000`, { secret: cluster.secret, ...settings, runtime, sockets });
}

/** Returns the id of a node other than `id` in a cluster of three. */
export const after = (id: number): number => 1 + (id % 3);

/** The number of client connections of a node, forwarded ones included. */
export const clientsOf = (cluster: NodeCluster, id: number): number => cluster.node(id).status().clients;
