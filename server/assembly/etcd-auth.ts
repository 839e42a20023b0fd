import type { AuthHost } from "../../etcd/index.js";
import { namesAnyNode } from "../../transport/index.js";
import type { NodeParts } from "./node-parts.js";

/** Gives the etcd port the secrets, users and audit log of the native port. */
export function authHostOf({
  config,
  keyring,
  users,
  access,
}: Pick<NodeParts, "config" | "keyring" | "users" | "access">): AuthHost {
  return {
    clusterId: config.clusterId,
    keyring,
    needsCertificate: config.tls !== undefined,
    isNode: (certificate) => namesAnyNode(certificate, keyring.tls?.nodeName),
    users,
    operate: (caller, what, act) => access.operate(caller, what, act),
    logLogin: (caller) => access.audit.recordLogin(caller, "etcd"),
    logDenial: (caller, what) => access.logDenial(caller, what),
  };
}
