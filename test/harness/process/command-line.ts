import { execFileSync } from "node:child_process";
import { Readable } from "node:stream";

import { main } from "../../../tools/cli/main.js";
import { stallFreeRuntime } from "./stalls.js";

export interface Outcome {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs a `kvraft` command in this process, with `input` as its standard input. */
export async function kvraft(
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
  { input = new Uint8Array(), isTerminal = true } = {},
): Promise<Outcome> {
  const outcome = { code: 0, out: "", err: "" };
  await main(args, {
    environment,
    out: (text) => (outcome.out += text),
    outBytes: (bytes) => (outcome.out += Buffer.from(bytes).toString("latin1")),
    err: (text) => (outcome.err += text),
    input: () => Readable.from([input]),
    isTerminal,
    runtime: stallFreeRuntime(),
    setExitCode: (code) => (outcome.code = code),
  });
  return outcome;
}

/** Returns the arguments that a real shell passes to `kvraft` for this line. */
export function argumentsOf(line: string, cwd?: string): string[] {
  const script = line.replace(/^(npx )?kvraft/, "printf '%s\\0'");
  return execFileSync("sh", ["-c", script], { cwd, encoding: "utf8" }).split("\0").slice(0, -1);
}
