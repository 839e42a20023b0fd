// The tables of the nested settings `tls` and `etcdTls`, which settings.ts includes. tls-config.ts reads the files that
// they name.

import { hidden, mustBe, nonEmpty, setting, type Check } from "../../runtime/index.js";

const nodeName: Check<string> = (value, field) => {
  const name = nonEmpty(value, field);
  if (!/[{}*,"]/.test(name.replace("{id}", ""))) return name;
  throw mustBe(field, 'one name without wildcards and with at most one {id}, such as "kvraft-{id}.example.com"', value);
};

export const tlsSettings = {
  /** A PEM file with the certificates of the CA that signed those of all nodes and clients. */
  caFile: setting(nonEmpty, undefined, "<path>", "CA certificate (PEM)"),
  /**
   * A PEM file with the certificate of this node or client. A node's certificate must name its id; see `tls.nodeName`.
   */
  certFile: setting(nonEmpty, undefined, "<path>", "certificate of this node or client (PEM)"),
  /** A PEM file with the private key of the certificate, without a passphrase. */
  keyFile: setting(hidden(nonEmpty), undefined, "<path>", "private key of the certificate (PEM)"),
  /** The PEM text inline, instead of `tls.caFile`. */
  ca: setting(nonEmpty, undefined),
  /** The PEM text inline, instead of `tls.certFile`. */
  cert: setting(nonEmpty, undefined),
  /** The PEM text inline, instead of `tls.keyFile`. */
  key: setting(hidden(nonEmpty), undefined),
  /**
   * The DNS name or common name that makes a certificate a node's, with `{id}` for the node's id:
   * `kvraft-{id}.example.com`. Without `{id}`, all nodes share the name. Give it to nodes and clients. Default: any
   * certificate whose name is a member's id is a node's.
   */
  nodeName: setting(nodeName, undefined, "<name>", "name in the nodes' certificates, such as kvraft-{id}.example.com"),
};

export const etcdTlsSettings = {
  /**
   * A PEM file with the certificates of the CA that signed those of etcd's clients. None of them counts as a node's.
   * Default: the CA in `tls`, if there is one.
   */
  caFile: setting(nonEmpty, undefined, "<path>", "CA certificate of etcd's clients (PEM)"),
  /** A PEM file with the server certificate of the etcd port, followed by any intermediate ones. */
  certFile: setting(nonEmpty, undefined, "<path>", "certificate of the etcd port (PEM)"),
  /** A PEM file with the private key of that certificate, without a passphrase. */
  keyFile: setting(hidden(nonEmpty), undefined, "<path>", "private key of the etcd port (PEM)"),
  /** The PEM text inline, instead of `etcdTls.caFile`. */
  ca: setting(nonEmpty, undefined),
  /** The PEM text inline, instead of `etcdTls.certFile`. */
  cert: setting(nonEmpty, undefined),
  /** The PEM text inline, instead of `etcdTls.keyFile`. */
  key: setting(hidden(nonEmpty), undefined),
};
