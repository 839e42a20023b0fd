#!/usr/bin/env node
// The entry point of the `kvraft` command. It loads the subcommand that was typed (index.ts), lets Commander parse the
// arguments and run it, and sets the exit code.

import { readFileSync, realpathSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { Command, CommanderError } from "commander";

import { GcPacer, setGcPacer } from "../../runtime/memory/gc-pacing.js";
import { nearest, replacementOf, visibleLine, visible } from "../../runtime/index.js";
import { warn } from "./command.js";
import { HELP_HEADING, HELP_LAYOUT } from "./help.js";
import { addCommandsFor, commandFirst } from "./index.js";
import { handleStreamErrors, outliveTerminal } from "./output.js";
import { Exit, nodeOutside, processOutside, type Outside } from "./outside.js";
import { onHangUp } from "./signals.js";
import { separateTrailingCommand } from "./trailing-command.js";

/**
 * Returns the package's version. Its package.json is next to `tools/` in the sources, and next to `dist/` when
 * installed.
 */
function version(): string {
  for (const candidate of ["../../package.json", "../../../package.json"]) {
    try {
      return (JSON.parse(readFileSync(new URL(candidate, import.meta.url), "utf8")) as { version: string }).version;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  }
  return "unknown";
}

/**
 * Runs the command line; `given` excludes node and the script. Sets the exit code through `outside`, and never exits
 * the process.
 */
export async function main(given: readonly string[], outside: Outside = processOutside): Promise<void> {
  const argv = commandFirst(given);
  const program = new Command("kvraft")
    .description("a key/value service replicated by Raft")
    .version(version())
    .showHelpAfterError("(run with --help for usage)")
    .configureHelp(HELP_LAYOUT)
    .commandsGroup(HELP_HEADING)
    .helpCommand("help [command]", "show the arguments and flags of a command")
    .exitOverride()
    .configureOutput({ writeOut: outside.out, writeErr: (text) => outside.err(visible(text)) });
  await addCommandsFor(program, outside, argv);
  for (const command of program.commands) command.copyInheritedSettings(program);
  const [typed = ""] = argv;
  const known = ["help", ...program.commands.flatMap((command) => [command.name(), ...command.aliases()])];
  if (/^[^-]/.test(typed) && !known.includes(typed)) {
    const near = nearest(typed, known);
    const hint = near === undefined ? "" : `(did you mean ${near}?)\n`;
    outside.err(`error: unknown command '${visibleLine(typed)}'\n${hint}(run with --help for usage)\n`);
    return outside.setExitCode(Exit.usage);
  }
  const called = program.commands.find((command) => [command.name(), ...command.aliases()].includes(typed));
  const words = called === undefined ? argv : [typed, ...separateTrailingCommand(called, argv.slice(1), outside)];
  try {
    await program.parseAsync(words, { from: "user" });
  } catch (error) {
    // Commander has already printed the error. It also throws for --help and --version, with exit code 0.
    if (!(error instanceof CommanderError)) throw error;
    if (error.code === "commander.unknownOption" && called !== undefined) outside.err(unknownFlagHint(called, error));
    outside.setExitCode(error.exitCode === 0 ? 0 : Exit.usage);
  }
}

/** Returns the line to print after Commander's error about an unknown flag, or "". */
function unknownFlagHint(command: Command, { message }: CommanderError): string {
  const [typed = ""] = /--[\w-]+/.exec(message) ?? [];
  const flags = command.options.flatMap(({ long }) => long ?? []);
  const replacement = replacementOf(typed, flags);
  if (replacement !== undefined) return `(write ${replacement} in place of ${typed})\n`;
  if (command.registeredArguments.length === 0) return "";
  return '(if an argument begins with "-", put "--" before it, and all flags before that)\n';
}

/** How long a stopped node waits for the reader of its last log lines. */
const FLUSH_MS = 1000;

/** Prints the library's process warnings in the form of the command's own. Node still prints all other warnings. */
function printWarningsAsOwn(): void {
  // With --no-warnings, Node has no such listener.
  const printAsNode = process.listeners("warning").find(({ name }) => name === "onWarning");
  if (printAsNode === undefined) return;

  process.off("warning", printAsNode);
  process.on("warning", (warning) => {
    if (warning.name === "KvraftWarning") {
      warn(processOutside, warning.message);
    } else {
      printAsNode(warning);
    }
  });
}

/** Runs the command line as this process's program. */
async function runProgram(argv: readonly string[]): Promise<void> {
  // Whether this process runs kvraft nodes, which must keep running if their output fails.
  const isNode = ["serve", "cluster"].includes(commandFirst(argv)[0] ?? "");
  // A node that has not read its credentials yet has nothing to reload.
  if (commandFirst(argv)[0] === "serve") onHangUp(() => {});
  // Node 26.15 can abort in a fast call of Buffer.compare, which a sweep makes millions of times. Its threads share the
  // flag.
  if (commandFirst(argv)[0] === "sweep") {
    process.getBuiltinModule("node:v8").setFlagsFromString("--no-turbo-fast-api-calls");
  }
  let isOutputLost = false;
  handleStreamErrors(({ code }) => {
    isOutputLost = !isNode;
    if (isOutputLost) processOutside.err(`kvraft: standard output cannot be written (${code}) [OUTPUT_FAILED]\n`);
  });
  process.once("exit", () => {
    // Every command sets an exit code, so exiting without one is a bug.
    process.exitCode ??= Exit.bug;
    if (isOutputLost && process.exitCode === Exit.ok) process.exitCode = Exit.output;
  });
  if (!isNode) {
    printWarningsAsOwn();
    return main(argv);
  }
  outliveTerminal();
  setGcPacer(new GcPacer(process.memoryUsage.rss));
  const outside = nodeOutside();
  await main(argv, outside);
  // Pending writes would keep the process alive for as long as the reader stalls.
  if (outside.hasBacklog()) setTimeout(() => process.exit(), FLUSH_MS).unref();
}

const [, script] = process.argv;
if (script !== undefined && realpathSync(script) === fileURLToPath(import.meta.url)) {
  runProgram(process.argv.slice(2)).catch((error: unknown) => {
    console.error(error);
    process.exit(Exit.bug);
  });
}
