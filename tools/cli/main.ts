#!/usr/bin/env node
import { readFileSync, realpathSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { Command, CommanderError } from "commander";

import { nearest } from "../../runtime/index.js";
import { addCommands } from "./index.js";
import { Exit, processOutside, type Outside } from "./outside.js";

/** The version of the package that this file was installed with: beside `tools/`, or beside `dist/`. */
function version(): string {
  for (const place of ["../../package.json", "../../../package.json"]) {
    try {
      return (JSON.parse(readFileSync(new URL(place, import.meta.url), "utf8")) as { version: string }).version;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  }
  return "unknown";
}

/** The command line: `argv` without node and script. Sets the exit code through `outside`; never ends the process. */
export async function main(argv: readonly string[], outside: Outside = processOutside): Promise<void> {
  const program = new Command("kvraft")
    .description("a key/value service replicated by Raft")
    .version(version())
    .showHelpAfterError("(--help shows what there is)")
    .exitOverride()
    .configureOutput({ writeOut: outside.out, writeErr: outside.err });
  await addCommands(program, outside, argv[0]);
  for (const command of program.commands) command.copyInheritedSettings(program);
  const [typed = ""] = argv;
  const known = ["help", ...program.commands.flatMap((command) => [command.name(), ...command.aliases()])];
  if (/^[^-]/.test(typed) && !known.includes(typed)) {
    const near = nearest(typed, known);
    const hint = near === undefined ? "" : `(did you mean ${near}?)\n`;
    outside.err(`error: unknown command '${typed}'\n${hint}(--help shows what there is)\n`);
    return outside.setExitCode(Exit.usage);
  }
  try {
    await program.parseAsync(argv, { from: "user" });
  } catch (error) {
    // Commander has printed what is wrong; --help and --version come by here too, with 0.
    if (!(error instanceof CommanderError)) throw error;
    outside.setExitCode(error.exitCode === 0 ? 0 : Exit.usage);
  }
}

if (process.argv[1] !== undefined && realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  // Whoever reads may have read enough: `kvraft sweep --replay 5 | head`.
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
  });
  // Every command sets its exit code, so one that ends without has a bug.
  process.once("exit", () => void (process.exitCode ??= Exit.bug));
  main(process.argv.slice(2)).catch((error: unknown) => {
    console.error(error);
    process.exit(Exit.bug);
  });
}
