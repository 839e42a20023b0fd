// The advice that `kvraft serve` gives when it is started with etcd's flags or environment variables. It does not
// accept them as aliases, because few mean exactly the same, and a manifest that half works is worse than one that does
// not start.

import { sourcesOf } from "../../../runtime/index.js";
import { nodeSettings } from "../../../server/config/settings.js";
import { isServiceLink } from "../../../server/config/sources.js";
import type { UnknownVariable } from "../../../server/config/unknown-variables.js";

const NO_SETTING = "there is no such setting, so leave it out";

/** The advice for etcd's flags, which are matched without `experimental-`. A setting of kvraft stands in braces. */
const ADVICE: readonly (readonly [flags: RegExp, advice: string])[] = [
  [/^name$/, "use {myid}, the node's number in {nodes}"],
  [/^(data|wal)-dir$/, 'use {dataDir}; to bring etcd\'s data there, run "kvraft restore FILE"'],
  [/^config-file$/, "use --config, with a file of kvraft's own settings"],
  [
    /^initial-cluster$|^initial-advertise-peer-urls$|^discovery/,
    "list the nodes in {nodes}, as 1=HOST:PORT,2=HOST:PORT",
  ],
  [/^initial-cluster-token$/, "use {clusterId}"],
  [
    /^initial-cluster-state$/,
    'a new cluster needs no setting; to join one, use {join} and "kvraft member add ID=HOST:PORT"',
  ],
  [/^force-new-cluster$/, 'follow "A lost majority" in docs/operate/recovery.md'],
  [/^listen-peer-urls$/, "use {bind.host} and {bind.port}"],
  [/^listen-client(-http)?-urls$/, "use {etcdHost} and {etcdPort}"],
  [/^advertise-client-urls$/, "use {etcdUrl}"],
  [/^listen-metrics-urls$|^metrics$/, "use {httpPort}, or {exposeMetrics} for /metrics on the etcd port"],
  [/^cert-file$/, "use {etcdTls.certFile}"],
  [/^key-file$/, "use {etcdTls.keyFile}"],
  [/^trusted-ca-file$/, "use {etcdTls.caFile}"],
  [/^client-cert-auth$/, "{etcdTls.caFile} requires client certificates, unless you set {etcdAllowPassword}"],
  [/^auto-tls$/, "a node makes no certificates; use {etcdTls.certFile} and {etcdTls.keyFile}"],
  [/^peer-(client-)?cert-file$/, "use {tls.certFile}"],
  [/^peer-(client-)?key-file$/, "use {tls.keyFile}"],
  [/^peer-trusted-ca-file$|^peer-client-cert-auth$/, "use {tls.caFile}; nodes always verify each other's certificates"],
  [/^peer-cert-allowed-/, "use {tls.nodeName}"],
  [/^peer-auto-tls$/, "a node makes no certificates; use {tls.certFile} and {tls.keyFile}, or {secretFile}"],
  [/^auth-token|^bcrypt-cost$|^root-password$/, 'use {secretFile}, and add users with "kvraft user add NAME"'],
  [/^client-crl-file$|^client-cert-allowed-/, 'refuse a certificate with "kvraft user remove NAME"'],
  [/^quota-backend-bytes$/, "use {maxStateBytes}, within {maxMemoryBytes}"],
  [/^auto-compaction-/, "use {historyRetention} for a time, or {maxHistoryBytes} for a size"],
  [/^max-txn-ops$/, "use {etcdMaxTxnOps}"],
  [/^max-request-bytes$/, "use {etcdMaxRequestBytes}"],
  [/^snapshot-count$/, "use {maxRaftState}, which counts bytes"],
  [/^heartbeat-interval$/, "use {heartbeatInterval}"],
  [/^election-timeout$/, "use {electionTimeout}"],
  [/corrupt-check|^compact-hash-check/, "use {verifyInterval}"],
  [
    /^log(ger|-level|-outputs|-format|-package-levels)$|^debug$|log-rotation/,
    "a node logs JSON to standard error; use {logLevel}",
  ],
  [/^max-(snapshots|wals|learners|concurrent-streams)$|^(backend|compaction|snapshot-catchup|warning)-/, NO_SETTING],
  [/^(grpc|socket|v2)-|^proxy|^enable-(v2|pprof|grpc-gateway|lease-checkpoint)|^watch-progress-/, NO_SETTING],
  [
    /^(cipher-suites|tls-min-version|tls-max-version|peer-crl-file|self-signed-cert-validity|cors|host-whitelist)$/,
    NO_SETTING,
  ],
  [/^(pre-vote|strict-reconfig-check|initial-election-tick-advance|feature-gates|unsafe-no-fsync)$/, NO_SETTING],
];

const EXPERIMENTAL = /^experimental-/;
const SOURCES = sourcesOf(nodeSettings);

/** Returns the advice for one of etcd's flags, with kvraft's settings as flags or as variables. */
function adviceFor(name: string, form: "flag" | "variable"): string | undefined {
  const [, advice] = ADVICE.find(([flags]) => flags.test(name.replace(EXPERIMENTAL, ""))) ?? [];
  if (advice === undefined) return EXPERIMENTAL.test(name) ? NO_SETTING : undefined;
  return advice.replace(/\{(.+?)\}/g, (_, path: string) => SOURCES.find((source) => source.path === path)![form]);
}

/**
 * Returns an error message with a line for each of etcd's flags that kvraft does not share, or null if there is none.
 */
export function etcdFlagsError(args: readonly string[]): string | null {
  const names = new Set(args.flatMap((arg) => /^--?([a-z][a-z\d-]+)(?:=|$)/.exec(arg)?.slice(1) ?? []));
  const lines = [...names]
    .filter((name) => !SOURCES.some(({ flag }) => flag === `--${name}`))
    .flatMap((name) => {
      const advice = adviceFor(name, "flag");
      return advice === undefined ? [] : `\n  --${name}: ${advice}`;
    });
  return lines.length === 0 ? null : `error: these are flags of etcd${lines.join("")}`;
}

/** Returns a warning for each of etcd's variables. It never quotes a value, which may be a password. */
export function etcdVariables(environment: Readonly<Record<string, string | undefined>>): UnknownVariable[] {
  return Object.keys(environment).flatMap((variable) => {
    if (!variable.startsWith("ETCD_") || isServiceLink(variable, environment)) return [];
    const name = variable.slice("ETCD_".length).toLowerCase().replaceAll("_", "-");
    const own = SOURCES.find((source) => source.variable === `KVRAFT_${variable}`);
    const advice = own === undefined ? (adviceFor(name, "variable") ?? NO_SETTING) : `use ${own.variable}`;
    return [
      { variable, meant: variable, message: `${variable} is a variable of etcd, and has no effect here; ${advice}` },
    ];
  });
}
