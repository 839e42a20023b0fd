// The entry point of the demo (`npm start`), which shows a simulated Raft cluster under faults in the terminal. This
// file connects the real terminal, clock and signals, and run.ts runs the simulation.

import { setTimeout as sleep } from "node:timers/promises";

import { checkWritable, inspectorHtml, writeText } from "../visualizer/index.js";
import type { Outside } from "./display.js";
import { parseOptions, UsageExit, type DemoOptions } from "./options.js";
import { runDemo } from "./run.js";

/** Node leaves `isTTY` undefined if the output is a file or a pipe. */
const isTerminal: boolean = process.stdout.isTTY ?? false;

/**
 * A second signal within this time is a duplicate: the terminal signals both npm and the demo, and npm forwards its
 * copy.
 */
const ECHO_MS = 500;

const CTRL_C = "\x03";

const stop = new AbortController();
let interruptedAt: number | undefined;

/** The first interrupt ends the run and prints the summary. A later one exits immediately. */
function interrupt(): void {
  interruptedAt ??= performance.now();
  stop.abort();
  if (performance.now() - interruptedAt > ECHO_MS) process.exit(130);
}

/**
 * Reads keys in raw mode, which delivers each at once. The terminal then sends no SIGINT, so Ctrl-C is handled here.
 */
function listen(onKey: (key: string) => void): () => void {
  const { stdin } = process;
  const onData = (text: string): void => {
    // Ignore escape sequences, such as those of the arrow keys.
    if (text.startsWith("\x1b")) return;
    for (const key of text.toLowerCase()) {
      if (key === CTRL_C || key === "q") {
        interrupt();
      } else {
        onKey(key);
      }
    }
  };
  stdin.setRawMode(true).setEncoding("utf8").on("data", onData).resume();
  return () => void stdin.off("data", onData).setRawMode(false).pause();
}

/** Does what Ctrl-Z does outside raw mode: it stops the whole process group, including npm. */
function suspend(): Promise<void> {
  return new Promise((resolve) => {
    process.once("SIGCONT", () => resolve());
    process.kill(0, "SIGTSTP");
  });
}

const outside: Outside = {
  output: {
    isTTY: isTerminal,
    color: isTerminal && !process.env["NO_COLOR"] && process.env["TERM"] !== "dumb",
    get columns() {
      return process.stdout.columns || 80;
    },
    get rows() {
      return process.stdout.rows || 24;
    },
    write: (text) => void process.stdout.write(text),
  },
  listen: isTerminal && process.stdin.isTTY ? listen : null,
  suspend,
  now: () => performance.now(),
  sleep: (ms) => sleep(ms),
  stop: stop.signal,
  onExit: (restore) => void process.on("exit", restore),
  writeFile: writeText,
  inspectorHtml: (record) => inspectorHtml(record),
};

/** Parses the options, and checks that the output files are writable so that a bad path fails before the run. */
function parseCommandLine(): DemoOptions {
  const options = parseOptions(process.argv.slice(2), Math.random);
  for (const name of ["history", "inspect"] as const) {
    const file = options[name];
    if (file === undefined) continue;
    try {
      checkWritable(`--${name}`, file);
    } catch (error) {
      throw new UsageExit(`error: ${(error as Error).message}\n`, 2);
    }
  }
  return options;
}

async function main(): Promise<number> {
  const options = parseCommandLine();
  process.on("SIGINT", interrupt);
  process.on("SIGTERM", interrupt);
  process.on("SIGHUP", interrupt);
  // The reader of stdout may close the pipe early (`| head`).
  process.stdout.on("error", (error: NodeJS.ErrnoException) => process.exit(error.code === "EPIPE" ? 0 : 1));
  return runDemo(options, outside);
}

try {
  process.exitCode = await main();
} catch (error) {
  if (!(error instanceof UsageExit)) throw error;
  const stream = error.exitCode === 0 ? process.stdout : process.stderr;
  stream.write(error.message);
  process.exitCode = error.exitCode;
}
