// Finds free loopback ports for the nodes that tests and benchmarks start.

import { createServer } from "node:net";

import type { NodeAddress } from "../../server/internal.js";

export const LOOPBACK = "127.0.0.1";

/** The ports range from here to 29,999, which is below the ephemeral port range. */
const FIRST_PORT = 10_000;
const PORTS = 20_000;
/** Test files run concurrently in processes that vitest numbers. Each process cycles through its own port range. */
const PROCESSES = 16;
const PORTS_OF_A_PROCESS = PORTS / PROCESSES;
/** If two runs of vitest share a machine, TEST_FIRST_WORKER shifts the numbers of one. */
const WORKER = Number(process.env["TEST_FIRST_WORKER"] ?? 0) + Number(process.env["VITEST_POOL_ID"] ?? 0);
const OWN_PORTS = FIRST_PORT + (WORKER % PROCESSES) * PORTS_OF_A_PROCESS;

/** The offset depends on the parent process, so that concurrent runs rarely collide. */
let portsGiven = process.ppid * 97;

/**
 * Returns distinct free ports that stay free while their server is down. They are outside the ephemeral range, so
 * unlike ports chosen for port 0, they are never assigned to an outgoing connection.
 */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = OWN_PORTS + (portsGiven++ % PORTS_OF_A_PROCESS);
    if (await isFree(port)) ports.push(port);
  }
  return ports;
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, LOOPBACK, () => server.close(() => resolve(true)));
  });
}

/** Returns free loopback addresses for nodes with the ids from 1 to `count`. */
export async function addresses(count: number): Promise<NodeAddress[]> {
  return (await freePorts(count)).map((port, i) => ({ id: i + 1, host: LOOPBACK, port }));
}
