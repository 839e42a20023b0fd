import type { NodeAddress } from "../../../server/internal.js";
import { serverName } from "../../../sim/internal.js";

const PORT = 7000;

/** Simulated machines are no loopback addresses: strangers must be kept out, as in a real network. */
export const SECRET = "the secret of a simulated cluster";

/** Where the nodes of a cluster listen, each on a machine of its own. Their ids count from `firstId`. */
export function addressesOf(count: number, firstId: number): NodeAddress[] {
  return Array.from({ length: count }, (_, i) => ({ id: firstId + i, host: serverName(i), port: PORT }));
}
