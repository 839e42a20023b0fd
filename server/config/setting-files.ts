// Settings that are given either inline or as a file.

import { statSync } from "node:fs";

import { readTextFile } from "../../runtime/input/files.js";
import { ConfigError } from "./error.js";
import { expandHome, whyUnreadable } from "./typed-files.js";

/** The text around the blocks is a comment, and OpenSSL checks the blocks themselves. */
const readPemFile = (path: string): string => readTextFile(path, (text) => (text.includes("-----BEGIN ") ? "" : text));

/** Returns the inline value of a setting, or the contents of the file that is given instead. */
export function textOf<T>(
  name: string,
  value: T | undefined,
  path: string | undefined,
  read: (path: string) => string = readPemFile,
): T | string | undefined {
  if (path === undefined) return value;
  const field = `${name}File`;
  if (value !== undefined) throw new ConfigError(field, `${name} and ${field} are both given; remove one`);
  try {
    return read(expandHome(path));
  } catch (cause) {
    // The message omits the path, because a user who confuses `secretFile` with `secret` has put the secret there.
    throw new ConfigError(field, `${field}: the file that it names ${whyUnreadable(cause)}`);
  }
}

/** Returns `[field]` if the file is world-readable. Windows has no such mode bits, so it is not checked. */
export function exposedBy(field: string, file: string | undefined): string[] {
  const isExposed =
    file !== undefined && process.platform !== "win32" && (statSync(expandHome(file)).mode & 0o004) !== 0;
  return isExposed ? [field] : [];
}
