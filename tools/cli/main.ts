#!/usr/bin/env node
import { readFileSync, realpathSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { Command, CommanderError } from "commander";

import { nearest } from "../../runtime/index.js";
import { addCommands } from "./index.js";
import { Exit, processOutside, type Outside } from "./outside.js";

/** Returns the package's version. Its package.json is next to `tools/` in the sources, and next to `dist/` when installed. */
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
 * Runs the command line; `argv` excludes node and the script. Sets the exit code through `outside`, and never exits the process.
 */
export async function main(argv: readonly string[], outside: Outside = processOutside): Promise<void> {
  const program = new Command("kvraft")
    .description("a key/value service replicated by Raft")
    .version(version())
    .showHelpAfterError("(run with --help for usage)")
    .exitOverride()
    .configureOutput({ writeOut: outside.out, writeErr: outside.err });
  await addCommands(program, outside, argv[0]);
  for (const command of program.commands) command.copyInheritedSettings(program);
  const [typed = ""] = argv;
  const known = ["help", ...program.commands.flatMap((command) => [command.name(), ...command.aliases()])];
  if (/^[^-]/.test(typed) && !known.includes(typed)) {
    const near = nearest(typed, known);
    const hint = near === undefined ? "" : `(did you mean ${near}?)\n`;
    outside.err(`error: unknown command '${typed}'\n${hint}(run with --help for usage)\n`);
    return outside.setExitCode(Exit.usage);
  }
  try {
    await program.parseAsync(argv, { from: "user" });
  } catch (error) {
    // Commander has already printed the error. It also throws for --help and --version, with exit code 0.
    if (!(error instanceof CommanderError)) throw error;
    outside.setExitCode(error.exitCode === 0 ? 0 : Exit.usage);
  }
}

if (process.argv[1] !== undefined && realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  // Ignore EPIPE, because the reader may close the pipe early: `kvraft sweep --replay 5 | head`.
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
  });
  // Every command sets an exit code, so exiting without one is a bug.
  process.once("exit", () => void (process.exitCode ??= Exit.bug));
  main(process.argv.slice(2)).catch((error: unknown) => {
    console.error(error);
    process.exit(Exit.bug);
  });
}
