// The format of a plan's TCP proxies, which stand in front of the simulated nodes. proxies.ts generates them.

import { requiredFields, listOf, oneOf } from "../../../runtime/index.js";
import { PROXY_CLOSINGS } from "../../../sim/internal.js";
import { ms, serverOrAny, type Of } from "./shape.js";

export const PROXY_FAULTS = ["reload", "restart"] as const;

/**
 * After a reload the old connections stay for `forMs`, and after a restart the port refuses for `forMs`. If `server` is
 * null, the fault strikes the leader's proxy.
 */
const proxyFault = requiredFields({ kind: oneOf(PROXY_FAULTS), server: serverOrAny, atMs: ms, forMs: ms });

export const proxiesPlan = requiredFields({
  /** How a proxy closes the connections that it accepts while its node is down. */
  closing: oneOf(PROXY_CLOSINGS),
  faults: listOf(proxyFault, "faults"),
});
export type ProxiesPlan = Of<typeof proxiesPlan>;
