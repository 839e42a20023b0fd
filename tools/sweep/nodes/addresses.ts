import type { NodeAddress } from "../../../server/internal.js";
import { serverName } from "../../../sim/internal.js";

const PORT = 7000;

/** Simulated machines do not have loopback addresses, so nodes must authenticate their peers, as in a real network. */
export const SECRET = "the secret of a simulated cluster";

/** Returns the listening addresses of a cluster's nodes, one machine each. Node ids start at `firstId`. */
export function addressesOf(count: number, firstId: number): NodeAddress[] {
  return Array.from({ length: count }, (_, i) => ({ id: firstId + i, host: serverName(i), port: PORT }));
}
