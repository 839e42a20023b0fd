import type { AuthHost } from "../../etcd/index.js";
import type { NodeParts } from "./node-parts.js";

/** Gives the etcd port the secrets, users and audit log of the native port. */
export function authHostOf({ config, users, access }: Pick<NodeParts, "config" | "users" | "access">): AuthHost {
  return {
    clusterId: config.clusterId,
    secret: config.secret,
    hasTls: config.tls !== undefined,
    users,
    operate: (caller, what, act) => access.operate(caller, what, act),
    logDenial: (caller, what) => access.logDenial(caller, what),
  };
}
