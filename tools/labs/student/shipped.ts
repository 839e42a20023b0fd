// Says which code the lab tester's grader lets a hand-in use: its own files, the helpers of "kvraft/labs", and kvraft's
// own ("shipped") solutions of earlier labs.
import * as labs from "../index.js";
import type { Part } from "../test.js";
import { basenameOf } from "./compile.js";
import type { Program } from "./program.js";
import { nodeModule } from "./scope.js";

/** Whether a hand-in may import this package when it is graded. */
const isAccepted = (specifier: string): boolean => specifier === "kvraft/labs" || nodeModule(specifier) !== undefined;

/**
 * The shipped solutions in "kvraft/labs", with the parts that each would solve. A solution also solves the labs that it
 * builds on: `makeRsm`, for example, contains a Raft.
 */
const SOLVES: Readonly<Partial<Record<keyof typeof labs, readonly Part[]>>> = {
  makeRaft: ["2A", "2B", "2C", "2D"],
  makeRsm: ["2A", "2B", "2C", "2D", "rsm"],
  startConfigServer: ["2A", "2B", "2C", "2D", "3A", "3B", "4A", "rsm", "kv"],
  makeConfigClerk: ["4A"],
  startKVSrv: ["kvsrv"],
  makeKVSrvClerk: ["kvsrv"],
};

/** Whether this export of "kvraft/labs" is the shipped solution of the part. */
export function solves(name: string, part: Part): boolean {
  return SOLVES[name as keyof typeof labs]?.includes(part) ?? false;
}

/**
 * Returns the exports of "kvraft/labs". `onUse` learns of each call of a shipped solution, whatever name the caller has
 * for it.
 */
export function watchedLabs(onUse: (name: string) => void): Record<string, unknown> {
  const watched = Object.keys(SOLVES).map((name) => {
    const solution = Reflect.get(labs, name) as (...args: unknown[]) => unknown;
    const call = (...args: unknown[]): unknown => {
      onUse(name);
      return solution(...args);
    };
    return [name, call] as const;
  });
  return { ...labs, ...Object.fromEntries(watched) };
}

/** Whether a path leads into an installed package, such as a copy of kvraft with its solutions. */
export const isInPackage = (path: string): boolean => /(^|[\\/])node_modules[\\/]/i.test(path);

/** Returns a sentence for each import that grading refuses. */
export function foreignImportsOf({ files }: Program): string[] {
  return Object.entries(files).flatMap(([path, { imports }]) =>
    Object.entries(imports).flatMap(([specifier, target]) => {
      if (target === null ? isAccepted(specifier) : !isInPackage(specifier)) return [];
      const what = /(^|\/)kvraft($|\/)/.test(specifier) ? ", which holds shipped solutions" : "";
      const rule = `grading accepts only your own files, "kvraft/labs", "node:assert", "node:events" and "node:util"`;
      return [`${basenameOf(path)} imports "${specifier}"${what}; ${rule}`];
    }),
  );
}
