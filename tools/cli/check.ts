import { readFileSync } from "node:fs";

import type { Command } from "commander";

import { KvraftError, positive, setting } from "../../runtime/index.js";
import { checkLinearizable, parseHistory, type CheckResult } from "../../sim/internal.js";
import { addCommand, readFlags } from "./command.js";
import type { Outside } from "./outside.js";
import { visible } from "./visible.js";

/** The exit code of `check` for each verdict. */
const EXIT: Readonly<Record<CheckResult["verdict"], number>> = { linearizable: 0, "not-linearizable": 1, unknown: 2 };
const EXIT_UNREADABLE = 2;

const STDIN_FD = 0;

const checkFlags = {
  timeoutMs: setting(positive(), undefined, "<ms>", "timeout (default: a fixed budget of search steps)"),
};

/** Adds `kvraft check`, which checks a recorded history for linearizability. */
export function checkCommand(program: Command, outside: Outside): void {
  const description =
    "check whether a recorded history is linearizable; reads JSON lines in Jepsen's format, or - for standard input";
  const footer = "\nExit codes: 0 linearizable, 1 not linearizable, 2 undecided, unreadable file or invalid options";
  addCommand(
    program,
    outside,
    { usage: "check <history>", description, flags: checkFlags, footer },
    (texts, [file = ""]) =>
      Promise.resolve(check(file, readFlags(checkFlags, texts).timeoutMs, texts["json"] !== undefined, outside)),
  );
}

function check(file: string, timeoutMs: number | undefined, json: boolean, { out, err }: Outside): number {
  let result: CheckResult;
  const started = performance.now();
  try {
    const history = parseHistory(read(file));
    result = checkLinearizable(history, timeoutMs === undefined ? {} : { timeoutMs });
  } catch (error) {
    // A KvraftError means that the history cannot be read or parsed. Any other error is a bug.
    if (!(error instanceof KvraftError)) throw error;
    err(`kvraft: ${name(file)}: ${error.message} [${error.code}]\n`);
    return EXIT_UNREADABLE;
  }
  if (json) {
    out(`${JSON.stringify(result)}\n`);
  } else {
    const ms = Math.round(performance.now() - started);
    out(`${result.verdict}: ${result.operations} operations on ${result.keys} keys, ${ms} ms\n`);
    if (result.verdict !== "linearizable") out(visible(`${result.explanation}\n`));
  }
  return EXIT[result.verdict];
}

function read(file: string): string {
  try {
    return readFileSync(file === "-" ? STDIN_FD : file, "utf8");
  } catch (cause) {
    throw new KvraftError("UNREADABLE", `cannot be read (${(cause as Error).message})`, { cause });
  }
}

function name(file: string): string {
  return file === "-" ? "standard input" : file;
}
