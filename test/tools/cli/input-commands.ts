// The commands that read input, and what the tests of their limits share.

import { truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect } from "vitest";

import { scratch } from "../../harness/process/nodes.js";

export const MIB = 1 << 20;

/** In these arguments, FILE stands for the input, PLANS for its folder, and DIR for a new directory. */
export type Arguments = readonly string[];

export function fileWith(contents: string | Uint8Array, size?: number): string {
  const file = join(scratch(), "input");
  writeFileSync(file, contents);
  if (size !== undefined) truncateSync(file, size);
  return file;
}

export function filled(args: Arguments, file: string): string[] {
  const words: Record<string, string> = { FILE: file, PLANS: join(file, ".."), DIR: join(scratch(), "new") };
  return args.map((word) => words[word] ?? word);
}

export function expectRefusal({ code, err }: { code: number | null; err: string }, why: string | RegExp): void {
  expect(err).toMatch(why);
  expect(err.trimEnd().split("\n")).toHaveLength(1);
  expect(err.length).toBeLessThan(600);
  expect(code).toBe(2);
}

export const PUT = ["put", "k", "--data-dir", "DIR"];
export const TXN = ["txn", "--data-dir", "DIR"];
export const IMPORT = ["import", "FILE", "--data-dir", "DIR"];
export const SERVE = ["serve", "--config", "FILE"];
export const CHECK = ["check", "FILE"];

/** The commands that read JSON. */
export const OF_JSON: readonly Arguments[] = [
  SERVE,
  ["get", "k", "--config", "FILE"],
  ["restore", "backup", "--config", "FILE"],
  ["play", "FILE", "--out", "DIR"],
  ["sweep", "--replay", "FILE"],
  ["sweep", "--shrink", "FILE"],
  ["sweep", "--plans", "PLANS"],
  ["lab", "grade", "PLANS", "--points", "FILE"],
];
