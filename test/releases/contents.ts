// The keys and values that the release tests store.
import { execFileSync } from "node:child_process";

import type { Value } from "../../kvraft/index.js";
import type { Random } from "../../runtime/index.js";
import type { Release } from "../../tools/launcher/index.js";
import { randomKey, randomText, randomValue } from "../harness/contents.js";
import { RELEASE_0_3, RELEASE_0_4, RELEASE_0_5 } from "./build.js";

/** The executable of the oldest supported Node, or else the one that runs the tests. */
export const OLDEST_NODE = process.env["TEST_OLDEST_NODE"] || process.execPath;

export interface Contents {
  key(): string;
  text(): string;
  value(): Value;
}

/** Whether one of the releases damages long non-ASCII text on that Node. */
function damagesText(releases: readonly Release[], execPath: string): boolean {
  if (![RELEASE_0_3, RELEASE_0_4, RELEASE_0_5].some((release) => releases.includes(release))) return false;
  const version = execPath === process.execPath ? process.version : execFileSync(execPath, ["--version"]).toString();
  return version.localeCompare("v25.4", "en", { numeric: true }) >= 0;
}

/** Draws contents that all of these releases keep intact on that Node. */
export function contentsFor(random: Random, releases: readonly Release[], execPath = process.execPath): Contents {
  const isAtRisk = damagesText(releases, execPath);
  // Short text is at risk too, because an append can make it long.
  const safe = <T extends Value>(value: T): T | string =>
    isAtRisk && typeof value === "string" ? "x".repeat(Buffer.byteLength(value)) : value;
  return {
    key: () => randomKey(random),
    text: () => safe(randomText(random)),
    value: () => safe(randomValue(random)),
  };
}
