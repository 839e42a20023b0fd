// Helpers for the files in which the command line stores secrets, which only their owner may read.

import { randomBytes } from "node:crypto";
import { chmodSync, readdirSync } from "node:fs";

import * as retrying from "../../runtime/retrying-fs.js";

/** The mode of a file that only its owner may read. */
export const PRIVATE_FILE = 0o600;
const SECRET_BYTES = 32;

/** Writes a file that only its owner may read, even if it replaces a file with wider permissions. */
export function writePrivately(file: string, text: string): void {
  retrying.writeFileSync(file, "", { flag: "a", mode: PRIVATE_FILE });
  chmodSync(file, PRIVATE_FILE);
  retrying.writeFileSync(file, text);
}

/** Generates a secret into this file unless it already holds one, and makes the file private. */
export function keepSecret(file: string): void {
  if (textIn(file).trim() === "") {
    writePrivately(file, `${randomBytes(SECRET_BYTES).toString("hex")}\n`);
  } else {
    chmodSync(file, PRIVATE_FILE);
  }
}

/** Returns the text of a file, or "" if it is missing. */
export function textIn(file: string): string {
  try {
    return retrying.readFileSync(file).toString();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return "";
    throw error;
  }
}

/** Whether every entry of a directory matches `names`. A missing directory counts as empty. */
export function holdsOnly(names: RegExp, directory: string): boolean {
  try {
    return readdirSync(directory).every((name) => names.test(name));
  } catch {
    return true;
  }
}
