import { readFileSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { createSecureContext } from "node:tls";

import { mustBe, resolveSettings, shell, type Resolved } from "../../runtime/index.js";
import { parseUserSecret, type Keys } from "../../transport/index.js";
import { ConfigError, configured } from "./error.js";
import { resolveEtcd, type EtcdSettings, type ResolvedEtcd } from "./etcd-config.js";
import { clusterSettings, nodeSettings } from "./settings.js";
import type { ClusterConfig, DeprecatedNodeSettings, NodeAddress } from "./settings.js";
import { withoutSchema } from "./sources.js";
import { decodeText, expandHome } from "./typed-files.js";

export const LOOPBACK = /^(localhost|::1|127(\.\d{1,3}){3})$/;

type GivenCluster = Resolved<typeof clusterSettings>;
type GivenNode = Resolved<typeof nodeSettings>;

/** The cluster settings with defaults filled in, files read, and constraints between settings checked. */
export interface ResolvedCluster extends Readonly<Pick<GivenCluster, "clusterId" | "secret">> {
  readonly nodes: readonly NodeAddress[];
  readonly tls: Readonly<Record<"ca" | "cert" | "key", string>> | undefined;
  /** The settings that name a world-readable file with a secret. */
  readonly exposed: readonly string[];
}

type Simple = Exclude<
  keyof GivenNode,
  | keyof GivenCluster
  | "previousSecretFile"
  | "myid"
  | "bind"
  | "heartbeatInterval"
  | "httpHost"
  | "httpPort"
  | keyof EtcdSettings
>;

export interface ResolvedNode extends ResolvedCluster, Readonly<Pick<GivenNode, Simple>>, DeprecatedNodeSettings {
  readonly myid: number;
  /** The address at which peers and clients reach this node. */
  readonly address: NodeAddress;
  readonly bind: { readonly host: string; readonly port: number };
  readonly heartbeatInterval: number;
  readonly http: { readonly host: string; readonly port: number; readonly isStatusLocal?: boolean } | undefined;
  readonly etcd: ResolvedEtcd | undefined;
}

/** @throws ConfigError naming the field. */
export function resolveCluster(values: object): ResolvedCluster {
  return configured(() => completed(resolveSettings(clusterSettings, withoutSchema(values))));
}

function completed({ nodes, clusterId, secret, secretFile, tls }: GivenCluster): ResolvedCluster {
  return {
    nodes: nodes ?? clusterSettings.nodes(nodes, "nodes"),
    clusterId,
    secret: secretOf("secret", secret, secretFile),
    tls: tls && tlsOf(tls),
    exposed: [...exposedBy("secretFile", secretFile), ...exposedBy("tls.keyFile", tls?.keyFile)],
  };
}

/** Reads the secrets and certificates that these settings name. @throws ConfigError naming the field. */
export function resolveKeys(values: object): Keys {
  const { secret, secretFile, previousSecret, previousSecretFile, tls } = nodeSettings;
  return configured(() => {
    const given = resolveSettings({ secret, secretFile, previousSecret, previousSecretFile, tls }, values);
    const current = secretOf("secret", given.secret, given.secretFile);
    return { secret: current, previousSecret: previousOf(given, current), tls: given.tls && tlsOf(given.tls) };
  });
}

function previousOf(
  { previousSecret, previousSecretFile }: Pick<GivenNode, "previousSecret" | "previousSecretFile">,
  secret: ResolvedCluster["secret"],
): ResolvedCluster["secret"] {
  const previous = secretOf("previousSecret", previousSecret, previousSecretFile);
  if (previous === undefined || secret !== undefined) return previous;
  throw new ConfigError("previousSecret", "previousSecret is set without a new one; set secret or secretFile too");
}

/** @throws ConfigError naming the field. */
export function resolveNode(values: object): ResolvedNode {
  return configured(() => {
    const given = resolveSettings(nodeSettings, withoutSchema(values));
    const { httpHost, httpPort, etcdPort: _p, etcdHost: _h, etcdUrl: _u, etcdGroup: _g, ...config } = given;
    const { myid, electionTimeout, heartbeatInterval = Math.max(1, Math.floor(electionTimeout / 5)) } = config;
    const dataDir = expandHome(config.dataDir);
    const cluster = completed(config);
    const address = cluster.nodes.find(({ id }) => id === myid);
    if (address === undefined || myid === undefined) {
      throw mustBe("myid", `the id of one of the nodes (${cluster.nodes.map(({ id }) => id).join(", ")})`, myid);
    }
    if (heartbeatInterval * 2 > electionTimeout) {
      const field = "learningInterval" in values ? "learningInterval" : "heartbeatInterval";
      throw mustBe(
        field,
        `at most half of the election timeout, ${Math.floor(electionTimeout / 2)} ms`,
        heartbeatInterval,
      );
    }
    if (config.join && cluster.nodes.length === 1) {
      throw new ConfigError("nodes", "join: nodes names only this node; add the address of a member of the cluster");
    }
    if (config.join && !config.enableDataPersistence) {
      throw new ConfigError(
        "join",
        "join needs enableDataPersistence: a member must keep its identity when it restarts",
      );
    }
    if (config.replaceLostData && cluster.nodes.length === 1) {
      const directory = join(resolve(dataDir), `node-${myid}`);
      const salvage = shell`kvraft backup salvaged.backup --from-dir ${directory} --salvage`;
      const or = `restore ${directory} from a copy, or name a member of its cluster in nodes, or save what is intact with "${salvage}"`;
      throw new ConfigError("replaceLostData", `replaceLostData: there is no other node to copy from; ${or}`);
    }
    const bind = { host: address.host, port: address.port, ...config.bind };
    const http = httpOf(httpHost, httpPort, config);
    return {
      ...config,
      ...cluster,
      previousSecret: previousOf(config, cluster.secret),
      exposed: [...cluster.exposed, ...exposedBy("previousSecretFile", config.previousSecretFile)],
      myid,
      address,
      bind,
      heartbeatInterval,
      timeout: electionTimeout,
      learningInterval: heartbeatInterval,
      followerRest: config.followerBatchMs,
      dataDir: resolve(dataDir),
      http,
      etcd: resolveEtcd(given, config.groups, { "the node itself": bind, httpPort: http }),
    };
  });
}

function httpOf(
  host: string | undefined,
  port: number | undefined,
  { allowUnauthenticated, exposeMetrics }: Pick<GivenNode, "allowUnauthenticated" | "exposeMetrics">,
): ResolvedNode["http"] {
  if (port === undefined) {
    if (host !== undefined) throw mustBe("httpPort", "a port number, because httpHost is given", undefined);
    if (exposeMetrics) throw mustBe("httpPort", "a port number, because exposeMetrics is set", undefined);
    return undefined;
  }
  if (exposeMetrics) return { host: host ?? "0.0.0.0", port, isStatusLocal: !allowUnauthenticated };
  if (host !== undefined && !LOOPBACK.test(host) && !allowUnauthenticated) {
    throw new ConfigError(
      "httpHost",
      `httpHost "${host}" would expose status and metrics to the network; use 127.0.0.1, or set exposeMetrics to serve only probes and metrics there`,
    );
  }
  return { host: host ?? "127.0.0.1", port };
}

function secretOf(
  name: "secret" | "previousSecret",
  value: ClusterConfig["secret"],
  file: string | undefined,
): ResolvedCluster["secret"] {
  const found = textOf(name, value, file, decodeSecret);
  if (typeof found !== "string") return found;
  // A shared secret keeps its bytes, because running nodes and the secrets of their users depend on them.
  if (file === undefined) return parseUserSecret(found.trim()) === null ? found : found.trim();
  if (found.trim() !== "") return found.trim();
  if (name === "previousSecret") return undefined;
  throw new ConfigError("secretFile", "secretFile names an empty file; fill it with: openssl rand -hex 32");
}

/** Decodes a secret file. A shared secret in UTF-16 stays undecoded, as older nodes expect it; newer ones accept both forms. */
function decodeSecret(bytes: Buffer): string {
  const text = decodeText(bytes).trim();
  return text === "" || parseUserSecret(text) !== null ? text : bytes.toString();
}

/** Returns `[field]` if the file is world-readable. Windows has no such mode bits, so it is not checked. */
function exposedBy(field: string, file: string | undefined): string[] {
  const isExposed =
    file !== undefined && process.platform !== "win32" && (statSync(expandHome(file)).mode & 0o004) !== 0;
  return isExposed ? [field] : [];
}

function tlsOf(tls: NonNullable<ClusterConfig["tls"]>): NonNullable<ResolvedCluster["tls"]> {
  const part = (key: "ca" | "cert" | "key"): string => {
    const content = textOf(`tls.${key}`, tls[key], tls[`${key}File`]);
    if (content === undefined) throw mustBe(`tls.${key}File`, "the path of a PEM file", undefined);
    return content;
  };
  const parts = { ca: part("ca"), cert: part("cert"), key: part("key") };
  checkPem("ca", { ca: parts.ca });
  checkPem("cert", { cert: parts.cert });
  // The private key is checked with its certificate, which detects both an unreadable key and a mismatched one.
  checkPem("key", { cert: parts.cert, key: parts.key });
  return parts;
}

/** Validates PEM data at startup, so that the error names the setting instead of surfacing in the first handshake. */
function checkPem(part: "ca" | "cert" | "key", pem: { ca?: string; cert?: string; key?: string }): void {
  if (part === "ca" && !/-----BEGIN [A-Z ]*CERTIFICATE-----/.test(pem.ca as string)) {
    throw new ConfigError("tls.ca", "tls.ca (or tls.caFile) must hold certificates in PEM form");
  }
  try {
    createSecureContext(pem);
  } catch (cause) {
    const what = part === "key" ? "the private key of tls.cert, without a passphrase," : "certificates";
    const message = `tls.${part} (or tls.${part}File) must hold ${what} in PEM form: ${(cause as Error).message}`;
    throw new ConfigError(`tls.${part}`, message);
  }
}

/** Returns the inline value of a setting, or the contents of the file that is given instead. */
function textOf<T>(
  name: string,
  value: T | undefined,
  path: string | undefined,
  decode: (bytes: Buffer) => string = decodeText,
): T | string | undefined {
  if (path === undefined) return value;
  const field = `${name}File`;
  if (value !== undefined) throw new ConfigError(field, `${name} and ${field} are both given; remove one`);
  try {
    return decode(readFileSync(expandHome(path)));
  } catch (cause) {
    const code = (cause as NodeJS.ErrnoException).code ?? String(cause);
    // The message omits the path, because a user who confuses `secretFile` with `secret` has put the secret there.
    throw new ConfigError(field, `${field}: the file that it names cannot be read (${code})`);
  }
}
