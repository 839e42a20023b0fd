// The plain-text pages of the port: /livez and /readyz in etcd's format, and /metrics.

import type { Checks } from "../rpc.js";

export interface Page {
  readonly status: number;
  readonly text: string;
}

/** The node's metrics, as the port serves them. */
export interface MetricsSource {
  /** Whether other machines get them without a login. */
  readonly isExposed: boolean;
  readonly contentType: string;
  text(): Promise<string>;
}

/**
 * Runs the checks of a probe, or only the one that its path names. `?exclude=NAME` skips a check, and `?verbose` lists
 * them even if all pass.
 */
export async function probePage(checks: Checks, only: string | undefined, query: URLSearchParams): Promise<Page> {
  const names = Object.keys(checks);
  if (only !== undefined && !names.includes(only)) {
    return { status: 404, text: `no such check; the checks are ${names.join(", ")}\n` };
  }
  const excluded = query.getAll("exclude");
  let status = 200;
  let lines = "";
  for (const [name, check] of Object.entries(checks)) {
    if (name !== (only ?? name) || excluded.includes(name)) continue;
    const reason = await check();
    if (reason !== null) status = 503;
    lines += reason === null ? `[+]${name} ok\n` : `[-]${name} failed: ${reason}\n`;
  }
  if (status !== 200) return { status, text: lines };
  return { status, text: `${query.has("verbose") ? lines : ""}ok\n` };
}
