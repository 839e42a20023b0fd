// Reads the file of a secret. A user's secret is text, and is decoded like any other. A shared secret is key material,
// from which users' secrets derive, so its file must yield the same key in every release.

import { constants } from "node:buffer";
import { statSync } from "node:fs";

import { MAX_FILE_BYTES, readBytes } from "../../runtime/input/files.js";
import { decodeText } from "../../runtime/input/text.js";
import { parseUserSecret } from "../../transport/index.js";

/** There are two kinds of secret: that of one user, which has a fixed form, and the shared one, which is any text. */
export const isUserSecret = (text: string): boolean => parseUserSecret(text) !== null;

/**
 * Returns the secret in a file, or "" if the file is blank. For a shared secret, the bytes count as UTF-8 whatever they
 * are, with U+FFFD for invalid ones.
 */
export function readSecretFile(path: string): string {
  // Any file that fits into a string is a secret. A device such as /dev/urandom never ends.
  const bytes = readBytes(path, statSync(path).isFile() ? constants.MAX_STRING_LENGTH : MAX_FILE_BYTES);
  let text: string;
  try {
    text = decodeText(bytes).trim();
  } catch {
    return bytes.toString();
  }
  return text === "" || isUserSecret(text) ? text : bytes.toString();
}
