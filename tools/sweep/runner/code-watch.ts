// Collects V8's code coverage in a worker thread of the sweep. unreached.ts merges the threads' results.

import { Session, type Profiler } from "node:inspector";

/** Code coverage: for each file of the product, one byte per character of compiled code, which is 1 if it ran. */
export type RunCode = Readonly<Record<string, Uint8Array>>;

const ROOT = new URL("../../../", import.meta.url).href;

// Coverage collection starts when this file is loaded, and covers all modules that are loaded later.
const session = new Session();
session.connect();
session.post("Profiler.enable");
session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });

/** What has run in this thread since this file was loaded. */
export function takeRunCode(): RunCode {
  let scripts: readonly Profiler.ScriptCoverage[] = [];
  session.post("Profiler.takePreciseCoverage", (error, taken) => {
    if (error !== null) throw error;
    scripts = taken.result;
  });
  const code: Record<string, Uint8Array> = {};
  for (const { functions, url } of scripts) {
    if (url.startsWith(ROOT)) code[url.slice(ROOT.length)] = paint(functions.flatMap(({ ranges }) => ranges));
  }
  return code;
}

/** Converts V8's nested ranges to one byte per character. Inner ranges override the enclosing ones. */
function paint(ranges: readonly Profiler.CoverageRange[]): Uint8Array {
  const sizeOf = ({ endOffset, startOffset }: Profiler.CoverageRange): number => endOffset - startOffset;
  const inward = ranges.toSorted((a, b) => sizeOf(b) - sizeOf(a));
  const ran = new Uint8Array(inward[0]?.endOffset ?? 0);
  for (const { count, endOffset, startOffset } of inward) ran.fill(count > 0 ? 1 : 0, startOffset, endOffset);
  return ran;
}
