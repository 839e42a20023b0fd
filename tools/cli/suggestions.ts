// A message from the library cannot know how the user has reached the cluster. So it suggests a bare command in quotes, such as
// "kvraft status", and the command line adds the flags with which it was run itself.

import { shell, sourcesOf, type Settings } from "../../runtime/index.js";
import type { Texts } from "./command.js";

/** Matches a quoted command that calls a cluster, after a word that introduces it. One that is meant for another cluster is not. */
const SUGGESTION =
  /(?<=^|(?:\b(?:run|see|use|check|and|or|with|repeat|once|until)|[;.:]) )(["`])(kvraft (?:status|member|shards|user|backup|usage|verify)\b[^"`\n]*)\1(?! (?:at|on) )/gm;

/** Returns the flags among `texts` that belong to `settings`, as words of a command line. */
export function flagsGiven(settings: Settings, texts: Texts): string[] {
  return sourcesOf(settings).flatMap(({ path, flag, setting }) => {
    const text = texts[path];
    if (text === undefined || setting.argument === "<secret>") return [];
    return setting.argument === "" ? flag : [flag, text];
  });
}

/** Adds `flags` to each command that a message suggests, unless it names its nodes itself or works offline. */
export function withFlags(message: string, flags: readonly string[]): string {
  return message.replace(SUGGESTION, (whole, quote: string, command: string) =>
    flags.length === 0 || /--nodes|--from-dir/.test(command) ? whole : `${quote}${command} ${shell`${flags}`}${quote}`,
  );
}
