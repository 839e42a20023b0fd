// Derives how many connections a node accepts from the process's limit on open files, and from its memory.

import type { Runtime } from "../../runtime/index.js";
import type { ConnectionLimits } from "../../transport/index.js";
import type { ResolvedNode } from "./config.js";
import { MAX_CONNECTIONS } from "./settings.js";

type Config = Pick<ResolvedNode, "groups" | "maxConnections" | "maxMemoryBytes">;
type Machine = Pick<Runtime, "heapBytes" | "memoryBytes">;

/** The descriptors for Node.js itself and for the connections between nodes, and those for the files of each group. */
const BASE_DESCRIPTORS = 128;
const GROUP_DESCRIPTORS = 16;
/** This fraction of the descriptors is left for a long log, and for a program that embeds the node. */
const SPARE_FRACTION = 1 / 16;
/** The native port, the etcd port and the HTTP port. */
const PORTS = 3;
const MAX_HANDSHAKES = 128;
const HANDSHAKE_FRACTION = 1 / 16;
/** The most connections that are reserved for operators, on top of the limit. */
const MAX_RESERVE = 32;

/** Estimates of the memory of an idle connection, and of the part of it that lies in the heap. */
const CONNECTION_BYTES = 32 << 10;
const CONNECTION_HEAP_BYTES = 8 << 10;
const MEMORY_FRACTION = 1 / 8;
const HEAP_FRACTION = 1 / 12;
/** The memory that state-limits.ts reserves on every node covers this many connections. */
const COVERED_CONNECTIONS = 1024;

/**
 * `maxConnections` replaces the limit that follows from the memory. No setting overrides the limit that follows from
 * the file descriptors, because the node needs some for its files.
 */
export function connectionLimitsOf(config: Config, machine: Machine, descriptors: number): ConnectionLimits {
  const handshakes = Math.min(MAX_HANDSHAKES, Math.ceil(descriptors * HANDSHAKE_FRACTION));
  const reserve = Math.min(MAX_RESERVE, handshakes);
  const own = Math.min(BASE_DESCRIPTORS + GROUP_DESCRIPTORS * config.groups.length, descriptors / 2);
  const byDescriptors = Math.floor(descriptors * (1 - SPARE_FRACTION) - own - PORTS * handshakes - reserve);

  const wanted = config.maxConnections ?? limitByMemory(config, machine);
  if (byDescriptors < wanted) {
    const setBy = `the limit of ${descriptors} open files (ulimit -n)`;
    return { clients: Math.max(1, byDescriptors), setBy, reserve, handshakes };
  }
  const setBy = config.maxConnections === undefined ? "the default of maxConnections for its memory" : "maxConnections";
  return { clients: wanted, setBy, reserve, handshakes };
}

function limitByMemory({ maxMemoryBytes }: Config, { heapBytes = Infinity, memoryBytes = Infinity }: Machine): number {
  const byHeap = (heapBytes * HEAP_FRACTION) / CONNECTION_HEAP_BYTES;
  const byMemory = ((maxMemoryBytes ?? memoryBytes) * MEMORY_FRACTION) / CONNECTION_BYTES;
  return Math.min(MAX_CONNECTIONS, COVERED_CONNECTIONS + Math.floor(Math.min(byHeap, byMemory)));
}
