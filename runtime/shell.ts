// Builds the command lines that messages suggest. Browsers load this module too, so it must not import Node.js APIs.

import { PLATFORM } from "./real.js";

/**
 * Quotes a word if a shell would split or expand it: for sh, bash and zsh, or on Windows for cmd.exe and PowerShell.
 */
export function shellWord(word: string, platform: string = PLATFORM): string {
  // zsh expands a leading "=", and PowerShell a leading "@".
  if (/^[\w/.:-][\w/.:=,@+-]*$/.test(word)) return word;
  return platform === "win32" ? `"${word.replaceAll('"', '""')}"` : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * A template tag for a command line. Each value becomes one word, or a part of one, whatever characters it has. An
 * array becomes as many words as it has elements, which may be none.
 * @example
 * shell`kvraft get ${"a key"} ${["--group", "jobs"]}`; // kvraft get 'a key' --group jobs
 */
export function shell(texts: TemplateStringsArray, ...values: (string | number | readonly string[])[]): string {
  return values.reduce<string>((line, value, i) => {
    const words = typeof value === "object" ? value : [String(value)];
    const head = words.length === 0 ? line.trimEnd() : line;
    return `${head}${words.map((word) => shellWord(word)).join(" ")}${texts[i + 1]}`;
  }, texts[0] as string);
}

/** Returns the words that give a flag its value. As a word of its own, a value such as "-V" would count as a flag. */
export const flagWords = (flag: string, value: string): string[] =>
  value.startsWith("-") ? [`${flag}=${value}`] : [flag, value];

/** Returns what sets these environment variables for a command that follows it: in sh, or on Windows in PowerShell. */
export function shellVariables(variables: Readonly<Record<string, string>>, platform: string = PLATFORM): string {
  const assignments = Object.entries(variables).map(([name, value]) =>
    platform === "win32" ? `$env:${name}='${value.replaceAll("'", "''")}';` : `${name}=${shellWord(value, platform)}`,
  );
  return assignments.join(" ");
}
