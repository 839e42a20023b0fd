// Writes the HTML pages and replay plans of simulated runs to the real disk. It is a module of its own, because sim/
// also runs in a browser.

import { accessSync, closeSync, constants, existsSync, mkdirSync, statSync } from "node:fs";
import { dirname } from "node:path";

import { InvalidArgumentError } from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";

/**
 * Checks that a file is writable without changing it, so that a bad path fails before a long run. `name` labels the
 * file in the error, and is usually the option that named it.
 * @throws InvalidArgumentError with the reason
 */
export function checkWritable(name: string, file: string): void {
  try {
    if (!existsSync(file)) {
      const created = makeFolders(dirname(file));
      closeSync(retrying.openSync(file, "a"));
      retrying.rmSync(file);
      for (const folder of created) retrying.rmdirSync(folder);
    } else if (statSync(file).isDirectory()) {
      throw new Error("EISDIR: it is a directory");
    } else {
      accessSync(file, constants.W_OK);
    }
  } catch (error) {
    throw notWritable(`${name} ${file}`, error);
  }
}

/**
 * Writes a file, and creates its missing folders. @throws InvalidArgumentError with the name of the file and the reason
 */
export function writeText(file: string, text: string): void {
  try {
    makeFolders(dirname(file));
    retrying.writeFileSync(file, text);
  } catch (error) {
    throw notWritable(file, error);
  }
}

/**
 * Creates a folder and its missing parents, and returns the new ones, innermost first. It avoids mkdir's `recursive`,
 * which in Node 20 hangs if the parent cannot have subfolders, as with /proc.
 */
export function makeFolders(folder: string): string[] {
  if (existsSync(folder)) return [];
  const above = dirname(folder) === folder ? [] : makeFolders(dirname(folder));
  try {
    mkdirSync(folder);
  } catch (error) {
    // Another process may have just created the folder.
    if (existsSync(folder)) return above;
    throw error;
  }
  return [folder, ...above];
}

export function notWritable(what: string, error: unknown): InvalidArgumentError {
  return new InvalidArgumentError(`${what} cannot be written: ${(error as Error).message}`);
}
