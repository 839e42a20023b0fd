// Builds the NOT_SIMULATED error, for a program that uses a feature of Node that the simulator lacks. The error names
// the calling file or package, and the workaround.

import { KvraftError } from "../../runtime/index.js";
import { callingFiles } from "../../sim/internal.js";

const STACK_DEPTH = 30;
const PACKAGE = /.*[\\/]node_modules[\\/]((?:@[^\\/]+[\\/])?[^\\/]+)/;

/** The files that programs have loaded. They tell a program's frames in a stack from the simulator's. */
export const programFiles = new Set<string>();

/** Returns the name of the npm package that holds a file. */
export function packageOf(file: string | undefined): string | undefined {
  const [, name] = PACKAGE.exec(file ?? "") ?? [];
  return name?.replace("\\", "/");
}

export function callingFile(): string | undefined {
  return callingFiles(STACK_DEPTH).find((file) => programFiles.has(file));
}

/** `module` is the one to replace, unless a package has made the call. */
export function notSimulated(what: string, module: string, advice?: string): KvraftError {
  const file = callingFile();
  const name = packageOf(file);
  const caller = name === undefined ? (file ?? "the program") : `the package ${name}`;
  return new KvraftError(
    "NOT_SIMULATED",
    `${caller} uses ${what}, which is not simulated; ${advice ?? replaceAdvice(name ?? module)}`,
  );
}

export function replaceAdvice(module: string): string {
  return `replace that module, or one that loads it, with a fake: cluster.run(file, { modules: { "${module}": fake } })`;
}
