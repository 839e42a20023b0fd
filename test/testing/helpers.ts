import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

import { onTestFinished } from "vitest";

import type { RunRecord } from "../../sim/index.js";
import { SeedFailedError } from "../../testing/index.js";
import type { SimulatedCluster, SimulateStoreOptions } from "../../testing/index.js";
import { simulateStore } from "../harness/sim/simulate-store.js";

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

export function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "kvraft-testing-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

export async function failureOf(
  options: SimulateStoreOptions,
  body: (cluster: SimulatedCluster) => unknown,
): Promise<SeedFailedError> {
  try {
    await simulateStore({ pageDir: temporaryDirectory(), ...options }, body);
  } catch (error) {
    if (error instanceof SeedFailedError) return error;
    throw error;
  }
  throw new Error("every seed has passed");
}

export function recordOf({ page }: SeedFailedError): RunRecord {
  const [, json] = /id="record">(\{"format[^<]*)</.exec(readFileSync(page!, "utf8"))!;
  return JSON.parse(json!) as RunRecord;
}

/** Writes the files of a program, and returns the path of the first. A string is the file main.mjs. */
export function writeProgram(files: string | Record<string, string>): string {
  const directory = temporaryDirectory();
  const paths = Object.entries(typeof files === "string" ? { "main.mjs": files } : files).map(([name, text]) => {
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
    return path;
  });
  return paths[0]!;
}
