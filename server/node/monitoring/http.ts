// A node's HTTP port (`httpPort`), for the dashboard, health probes and Prometheus. `serveHttp` lists the paths.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

import { isIP } from "../../../runtime/index.js";
import { HandshakeLimiter, listenOn } from "../../../transport/index.js";
import type { ClientFlags } from "../../config/client-flags.js";
import { isLoopback } from "../peers/loopback-name.js";
import { overviewOf } from "../../health/member-overview.js";
import { notHealthy, notReady, type NodeStatus, type Sample } from "../../protocol/status.js";
import type { Diagnosis } from "../../health/diagnosis.js";
import { healthOf } from "../../health/health.js";
import { statusPage } from "./page.js";

/** The dashboard's data: the diagnosis, and the samples from which it was made. */
export interface Report extends Diagnosis {
  readonly samples: readonly Sample[];
}

export interface HttpOptions {
  readonly host: string;
  readonly port: number;
  /** The host names that browsers may use for this server, besides IP addresses and localhost. */
  readonly names: readonly string[];
  /** Restricts the dashboard and the status to this machine. Other machines then get only the probes and metrics. */
  readonly isStatusLocal?: boolean;
  readonly status: () => NodeStatus;
  /** Returns the status of every node. */
  readonly cluster: () => Promise<readonly Sample[]>;
  readonly report: () => Promise<Report>;
  /** Returns the flags for the command that the page offers, for a browser on this machine or on another. */
  readonly clientFlags: (isLocal: boolean) => ClientFlags;
  readonly metrics: { readonly contentType: string; text(): Promise<string> };
}

export interface HttpServer {
  readonly address: { readonly host: string; readonly port: number };
  close(): Promise<void>;
}

/**
 * Serves a dashboard for people, and health, status and metrics for probes. It is read-only, and exposes no keys or
 * values.
 *
 *   /          a live page of the whole cluster
 *   /report    what the page shows, as JSON: the findings, the shard groups and the status of each node
 *   /cluster   the status of each node, as JSON
 *   /members   the members and how many voters may fail, as `kvraft member list --json` prints them
 *   /flags     the flags for the command that the page offers, as JSON; never a secret
 *   /healthz   200 while every group works, 503 with the reasons after one has stopped: restart or repair the node
 *   /livez     the same, under the name that etcd and Kubernetes use
 *   /readyz    200 while the node can serve and has caught up, or else 503 with the reasons: send clients elsewhere
 *   /health    /readyz in etcd's format; with ?serializable=true, /livez
 *   /status    JSON
 *   /metrics   for Prometheus
 *
 * @throws ListenError
 */
export async function serveHttp(options: HttpOptions, maxConnections = MAX_CONNECTIONS): Promise<HttpServer> {
  const { host, port } = options;
  const server = process.getBuiltinModule("node:http").createServer((request, response) => {
    handle(options, request, response).catch((error: unknown) => {
      if (response.headersSent) {
        response.destroy();
      } else {
        send(response, 500, "text/plain", `${String(error)}\n`);
      }
    });
  });
  // Timeouts and a cap on connections keep slow or numerous clients from exhausting the node's file descriptors.
  server.requestTimeout = 10_000;
  server.headersTimeout = 5000;
  // `HandshakeLimiter` caps the sockets that have not authenticated. No HTTP socket does, so here it caps them all.
  const connectionCap = new HandshakeLimiter(Math.min(maxConnections, MAX_CONNECTIONS));
  server.on("connection", (socket) => connectionCap.enter(socket));
  await listenOn(server, { host, port });
  const bound = server.address() as AddressInfo;
  return {
    address: { host: bound.address, port: bound.port },
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

/** The maximum number of open HTTP connections. At the limit, a new connection evicts the oldest one. */
const MAX_CONNECTIONS = 64;
/**
 * The paths for probes and scrapers. Those use host names that the node does not know, so requests for these paths skip
 * the DNS rebinding check (`isUnknownHost`). Requests that arrive on loopback are checked whatever their path.
 */
const PROBE_PATHS = ["/healthz", "/livez", "/readyz", "/health", "/metrics"];

async function handle(options: HttpOptions, request: IncomingMessage, response: ServerResponse): Promise<void> {
  if (request.method !== "GET" && request.method !== "HEAD") {
    response.setHeader("allow", "GET, HEAD");
    return send(response, 405, "text/plain", "only GET and HEAD\n");
  }
  const [path = "/", query] = (request.url ?? "/").split("?");
  // A request that has arrived at a loopback address comes from this machine.
  const isLocal = isLoopback(request.socket.localAddress ?? "");
  const refusal = refusalOf({ path, host: request.headers.host, port: request.socket.localPort, isLocal }, options);
  if (refusal !== null) return send(response, 403, "text/plain", `${refusal}\n`);
  switch (path) {
    case "/":
      return sendPage(response);
    case "/report":
      return send(response, 200, "application/json", `${JSON.stringify(await options.report())}\n`);
    case "/cluster":
      return send(response, 200, "application/json", `${JSON.stringify(await options.cluster())}\n`);
    case "/members": {
      const overview = overviewOf(healthOf(await options.cluster()));
      return send(response, 200, "application/json", `${JSON.stringify(overview)}\n`);
    }
    case "/flags":
      return send(response, 200, "application/json", `${JSON.stringify(options.clientFlags(isLocal))}\n`);
    case "/healthz":
    case "/livez":
      return sendReasons(response, notHealthy(options.status()));
    case "/readyz":
      return sendReasons(response, notReady(options.status()));
    case "/health": {
      const check = new URLSearchParams(query).get("serializable") === "true" ? notHealthy : notReady;
      const isHealthy = check(options.status()).length === 0;
      return send(response, isHealthy ? 200 : 503, "application/json", JSON.stringify({ health: String(isHealthy) }));
    }
    case "/status":
      return send(response, 200, "application/json", `${JSON.stringify(options.status(), null, 2)}\n`);
    case "/metrics":
      return send(response, 200, options.metrics.contentType, await options.metrics.text());
    default:
      return send(
        response,
        404,
        "text/plain",
        "not found; the paths are /, /report, /cluster, /members, /healthz, /livez, /readyz, /health, /status and /metrics\n",
      );
  }
}

/**
 * Returns why a request is forbidden, or null. `host` is its Host header, and `isLocal` says that it arrived on
 * loopback.
 */
export function refusalOf(
  { path, host, port, isLocal }: { path: string; host: string | undefined; port: number | undefined; isLocal: boolean },
  { names, isStatusLocal }: Pick<HttpOptions, "names" | "isStatusLocal">,
): string | null {
  if (!isLocal && PROBE_PATHS.includes(path)) return null;
  if (!isLocal && isStatusLocal) {
    return `other machines get only ${PROBE_PATHS.join(", ")}; for the rest, forward a port to 127.0.0.1:${port}`;
  }
  if (!isUnknownHost(host, names)) return null;
  return `unknown host name; use this node's IP address, with port ${port}, or let your proxy send "Host: localhost"`;
}

/**
 * Detects DNS rebinding, in which a web site points its own name at this machine so that its page can read from this
 * server. That attack needs a host name, so IP addresses and localhost are safe.
 */
function isUnknownHost(header: string | undefined, names: readonly string[]): boolean {
  // A request without a Host header is not DNS rebinding, because browsers always send one.
  if (header === undefined) return false;
  const host = header
    .replace(/:\d+$/, "")
    .replace(/^\[|\]$/g, "")
    .toLowerCase();
  return isIP(host) === 0 && host !== "localhost" && !names.some((name) => name.toLowerCase() === host);
}

/** The content security policy: the page loads nothing from other origins and cannot be framed. */
const POLICY =
  "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; img-src data:; " +
  "frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

async function sendPage(response: ServerResponse): Promise<void> {
  response.setHeader("content-security-policy", POLICY);
  send(response, 200, "text/html; charset=utf-8", await statusPage());
}

function sendReasons(response: ServerResponse, reasons: readonly string[]): void {
  send(response, reasons.length === 0 ? 200 : 503, "text/plain", `${reasons.join("\n") || "ok"}\n`);
}

function send(response: ServerResponse, status: number, type: string, body: string): void {
  response.writeHead(status, {
    "content-type": type,
    "cache-control": "no-store",
    "x-content-type-options": "nosniff",
  });
  response.end(body);
}
