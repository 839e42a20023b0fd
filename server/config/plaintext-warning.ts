import { LOOPBACK, type ResolvedNode } from "./config.js";

/**
 * Returns a warning if the settings make clients send a secret over a network unencrypted, or else null. Only the etcd
 * port can: on the native port, a caller proves its secret without sending it.
 */
export function plaintextWarning({
  etcd,
  secret,
  tls,
  etcdTls,
}: ResolvedNode): { field: string; message: string } | null {
  if (etcd === undefined || secret === undefined || (etcdTls ?? tls) !== undefined) return null;
  const warning = (field: string, value: string) => ({
    field,
    message: `${field} is ${value} and the etcd port has no TLS, so passwords and tokens cross the network in the clear; set etcdTls or tls`,
  });
  if (!LOOPBACK.test(etcd.host)) return warning("etcdHost", etcd.host);
  if (etcd.url === undefined) return null;
  // A proxy may lead to a port on loopback.
  const { protocol, hostname } = new URL(etcd.url);
  return protocol === "http:" && !LOOPBACK.test(hostname.replace(/^\[|\]$/g, "")) ? warning("etcdUrl", etcd.url) : null;
}
