// Tolerates the ways in which people save configuration files and type paths: UTF-16, byte order marks, and `~`.

import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";

/**
 * Decodes a text file and drops its byte order mark. The file is UTF-8, or UTF-16, which Windows PowerShell writes for
 * `>`. Without a mark, UTF-16 is recognized by the zero bytes of its first two ASCII characters.
 */
export function decodeText(bytes: Uint8Array): string {
  const [a, b, c, d] = bytes;
  const isLittle = (a === 0xff && b === 0xfe) || (a !== 0 && b === 0 && c !== 0 && d === 0);
  const isBig = (a === 0xfe && b === 0xff) || (a === 0 && b !== 0 && c === 0 && d !== 0);
  const copy = Buffer.from(bytes);
  const isWide = (isLittle || isBig) && copy.length % 2 === 0;
  if (isWide && isBig) copy.swap16();
  return copy.toString(isWide ? "utf16le" : "utf8").replace(/^\ufeff+/, "");
}

/** Says why a file that a setting names was not read, as the end of a sentence about that file. */
export function whyUnreadable(cause: unknown): string {
  const code = (cause as NodeJS.ErrnoException).code ?? String(cause);
  if (code !== "EISDIR") return `cannot be read (${code})`;
  return (
    "is a directory (EISDIR); name a file. Docker mounts an empty directory in place of a file that is missing on the " +
    "host: if this one is empty, put the file in its place on the host, and create the container again"
  );
}

/**
 * Replaces a leading `~` by the home directory, which a shell does not do in quotes, files or `--flag=~/x`. A path that
 * exists literally under `folder` is kept, because an older release may have put a node's data into a folder named `~`.
 */
export function expandHome(path: string, folder = "."): string {
  if (!/^~($|[/\\])/.test(path) || existsSync(resolve(folder, path))) return path;
  return join(homedir(), path.slice(2));
}
