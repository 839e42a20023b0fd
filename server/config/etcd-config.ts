// Validates the settings of a node's port for etcd's API.

import { mustBe, type Check } from "../../runtime/index.js";
import { ConfigError } from "./error.js";

export interface EtcdSettings {
  readonly etcdPort: number | undefined;
  readonly etcdHost: string | undefined;
  readonly etcdUrl: string | undefined;
  readonly etcdGroup: string | undefined;
  readonly etcdTls: object | undefined;
  readonly etcdAllowPassword: boolean;
  readonly etcdMaxTxnOps: number;
  readonly etcdMaxRequestBytes: number;
  readonly etcdVersion: string | undefined;
  readonly historyRetention: number | undefined;
}

interface Address {
  readonly host: string;
  readonly port: number;
}

export interface ResolvedEtcd extends Address {
  /** The advertised URL, if it was given. */
  readonly url: string | undefined;
  readonly group: string;
  readonly allowsPassword: boolean;
  readonly maxTxnOps: number;
  readonly maxRequestBytes: number;
  /** The version of etcd to report, if it was given. */
  readonly version?: string | undefined;
  /** The age at which the node compacts revisions, if it does. */
  readonly retentionMs: number | undefined;
  /**
   * Whether the history lasts until it is compacted, as in etcd. If `maxHistoryBytes` is set, the node instead drops
   * the oldest changes at that size.
   */
  readonly keepsHistory: boolean;
}

const NEED_THE_PORT = [
  "etcdHost",
  "etcdUrl",
  "etcdGroup",
  "etcdTls",
  "etcdAllowPassword",
  "etcdVersion",
  "historyRetention",
] as const;

export const isWildcard = (host: string): boolean => ["0.0.0.0", "::", "[::]"].includes(host);

/** Two listeners clash if they have the same port, and the same host or a wildcard. Port 0 picks a free one. */
function clashes(a: Address, b: Address): boolean {
  const isSamePort = a.port !== 0 && a.port === b.port;
  return isSamePort && (a.host === b.host || isWildcard(a.host) || isWildcard(b.host));
}

/** Validates a URL as etcd advertises it: a scheme, a host and a port. */
export const clientUrl: Check<string> = (value, field) => {
  const url = typeof value === "string" ? value.trim().replace(/\/$/, "") : "";
  const [, host, port] = /^https?:\/\/(\[[\da-fA-F:.]+\]|[\w.-]+):(\d{1,5})$/.exec(url) ?? [];
  if (host === undefined || Number(port) === 0 || !URL.canParse(url)) {
    throw mustBe(field, "one URL with a host and a port, such as http://10.0.0.1:2379", value);
  }
  if (isWildcard(host)) throw mustBe(field, "a URL with a host that clients can connect to", value);
  return url;
};

/** The version that the port reports by default. docs/reference/etcd.md says what clients decide by it. */
export const ETCD_VERSION = "3.6.9";

/** Some clients of etcd, such as Patroni, parse each part as an integer, so a version has no prefix or suffix. */
export const etcdVersion: Check<string> = (value, field) => {
  if (typeof value === "string" && /^3(\.(0|[1-9]\d{0,3})){2}$/.test(value)) return value;
  throw mustBe(field, "a version of etcd 3 with three numbers, such as 3.5.30", value);
};

/**
 * Returns undefined if the port is not set. `others` are the node's other listeners, by name. @throws naming the field.
 */
export function resolveEtcd(
  settings: EtcdSettings & { readonly maxHistoryBytes: number | undefined },
  groups: readonly string[],
  others: Readonly<Record<string, Address | undefined>>,
): ResolvedEtcd | undefined {
  const { etcdPort: port, etcdHost: host = "127.0.0.1", etcdUrl: url, etcdGroup: group = groups[0] } = settings;
  if (port === undefined) {
    const given = NEED_THE_PORT.find((name) => settings[name]);
    if (given !== undefined) throw mustBe("etcdPort", `a port number, because ${given} is given`, undefined);
    return undefined;
  }

  // A single colon means "host:port", since an IPv6 address has at least two. A slash or a bracket belongs to a URL.
  const isMoreThanHost = /^[^:]*:[^:]*$|[/[]/.test(host);
  if (isMoreThanHost) throw mustBe("etcdHost", "a host name or an IP address, without a port", host);
  if (group === undefined) throw new ConfigError("groups", "etcdPort needs a key/value group; name one in groups");
  if (!groups.includes(group)) throw mustBe("etcdGroup", `one of the key/value groups (${groups.join(", ")})`, group);

  for (const [name, other] of Object.entries(others)) {
    if (other === undefined || !clashes({ host, port }, other)) continue;
    throw new ConfigError("etcdPort", `etcdPort ${port} is already used by ${name}; choose another port, such as 2379`);
  }

  return {
    host,
    port,
    url,
    group,
    allowsPassword: settings.etcdAllowPassword,
    maxTxnOps: settings.etcdMaxTxnOps,
    maxRequestBytes: settings.etcdMaxRequestBytes,
    version: settings.etcdVersion,
    retentionMs: settings.historyRetention,
    keepsHistory: settings.maxHistoryBytes === undefined,
  };
}

/**
 * @throws ConfigError if the settings offer a way to authenticate that cannot work, or none at all on a port with TLS.
 */
export function checkEtcdLogin(
  allowsPassword: boolean,
  tls: { readonly ca: string } | undefined,
  hasSecret: boolean,
): void {
  if (allowsPassword && !hasSecret) {
    const what = "etcdAllowPassword is set, but a cluster without a secret has no passwords";
    throw new ConfigError("etcdAllowPassword", `${what}; set secret or secretFile too`);
  }
  // An empty `ca` means that the port has TLS, but no authority with which to check client certificates.
  if (tls?.ca === "" && !allowsPassword) {
    const advice = "set etcdTls.caFile for client certificates, or etcdAllowPassword and a secret for passwords";
    throw new ConfigError("etcdTls.caFile", `no caller could authenticate on the etcd port; ${advice}`);
  }
}
