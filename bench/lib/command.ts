// The command line of a benchmark.

import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { basename, join } from "node:path";

import { Command, Option } from "commander";

/** An option with the default `false` is a flag. All others take a value. */
type Declaration = readonly [byDefault: string | false | undefined, help: string];
type ValueOf<Default> = Default extends false ? boolean : Default extends string ? string : string | undefined;
type Values<Declarations extends Record<string, Declaration>> = {
  readonly [Name in keyof Declarations]: ValueOf<Declarations[Name][0]>;
};

const DIR: Declaration = ["build/bench", "where the data are, on a disk; removed afterwards"];

/**
 * Parses the command line, and returns the values of the declared options and of `--dir`, which it creates. With
 * `--help`, it prints the options and `notes`, and exits. From now on a signal ends the process through `process.exit`,
 * so that the exit handlers stop the nodes.
 */
export function beginBenchmark<const Declarations extends Record<string, Declaration>>(
  declarations: Declarations,
  notes = "",
): Values<Declarations> & { readonly dir: string } {
  const command = new Command(`npm run bench -- ${basename(process.argv[1] as string, ".js")}`);
  for (const [name, [byDefault, help]] of Object.entries<Declaration>({ ...declarations, dir: DIR })) {
    command.addOption(new Option(byDefault === false ? `--${name}` : `--${name} <value>`, help).default(byDefault));
  }
  if (notes !== "") command.addHelpText("after", `\n${notes}`);
  const values = command.parse().opts();
  mkdirSync(values["dir"] as string, { recursive: true });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(130));
  // Commander's own keys are in camel case.
  return Object.fromEntries(command.options.map((option) => [option.name(), values[option.attributeName()]])) as never;
}

/** Prints what is wrong with the options or the machine, and exits. */
export function refuse(problem: string): never {
  console.error(problem);
  process.exit(2);
}

/** Returns the names in an option's list. Exits if one of them is not `known`. */
export function chosen<Name extends string>(option: string, list: string, known: readonly Name[]): Name[] {
  const names = list.split(",") as Name[];
  if (!names.every((name) => known.includes(name))) refuse(`--${option} takes ${known.join(", ")}, not "${list}"`);
  return names;
}

/** Creates a folder in `dir`, which is removed when the process exits. */
export function temporaryFolder(dir: string): string {
  const folder = mkdtempSync(join(dir, "data-"));
  process.once("exit", () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}
