// Connects the authentication of a node's etcd port to that of its native port, which speaks kvraft's own protocol.

import type { AuthHost } from "../../../etcd/index.js";
import { namesAnyNode } from "../../../transport/index.js";
import type { NodeParts } from "../parts.js";

/** Gives the etcd port the secrets, users and audit log of the native port. */
export function authHostOf({
  config,
  keyring,
  users,
  access,
  knownNodes,
}: Pick<NodeParts, "config" | "keyring" | "users" | "access" | "knownNodes">): AuthHost {
  const hasTls = (config.etcdTls ?? config.tls) !== undefined;
  const hasOwnAuthority = config.etcdTls?.hasOwnAuthority === true;
  const allowsPassword = config.etcd?.allowsPassword === true;
  // A node's certificate counts here only if the port uses the nodes' certificate authority and the cluster has no
  // secret. With a secret, a certificate alone does not prove a node on the native port either.
  const acceptsNodes = !hasOwnAuthority && config.secret === undefined;
  return {
    clusterId: config.clusterId,
    keyring,
    needsCertificate: hasTls && !allowsPassword,
    isCertificateEnough: hasOwnAuthority || (hasTls && allowsPassword),
    isNode: (certificate) => acceptsNodes && namesAnyNode(certificate, keyring.tls?.nodeName),
    refusalOfNode: (ids) => knownNodes.refusalOf(ids)?.message ?? null,
    users,
    operate: (caller, what, act) => access.operate(caller, what, act),
    logLogin: (caller) => access.audit.recordLogin(caller, "etcd"),
    logDenial: (caller, what, lack, grantee) => access.logDenial(caller, what, lack, grantee),
  };
}
