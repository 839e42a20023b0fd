// A message from the library cannot know how the user has reached the cluster. So it suggests a bare command in quotes, such as
// "kvraft status", and the command line adds the flags with which it was run itself.

import { shell, sourcesOf, type Settings } from "../../runtime/index.js";
import type { Texts } from "./command.js";
import { visible } from "./visible.js";

/** Matches a quoted command that calls a cluster, after a word that introduces it. One that is meant for another cluster is not. */
const QUOTED =
  /(?<=^|(?:\b(?:run|see|use|check|and|or|with|repeat|once|until)|[;.:]) )(["`])(kvraft (?:status|member|shards|user|backup|usage|verify)\b(?:[^"`\n]|(?<= )"\S*")*)\1(?! (?:at|on) )/;
/** Matches the command in a denial. It has no quotes and takes the rest of the line, because it may name any key. */
const FOR_OPERATOR = /(an operator can [a-z ]+: \w+ user add) (.*)/;
const SUGGESTION = new RegExp(`${QUOTED.source}|${FOR_OPERATOR.source}`, "gm");
/** The cluster has just denied these, so the operator needs other ones. */
const CREDENTIALS = ["secretFile", "tls.certFile", "tls.keyFile"];

/** Adds the flags among `texts` that belong to `settings`, except secrets, to each command that a message suggests. */
export function withFlags(message: string, settings: Settings, texts: Texts): string {
  const flagsFor = (command: string, omitted: readonly string[]): string[] =>
    sourcesOf(settings).flatMap(({ path, flag, setting }) => {
      const text = texts[path];
      if (text === undefined || setting.argument === "<secret>") return [];
      return omitted.includes(path) || command.includes(` ${flag} `) ? [] : [flag, visible(text)];
    });
  return message.replace(SUGGESTION, (whole, quote: string, command?: string, head?: string, rest?: string) => {
    // The flags go first, because the rest may have "--" in it.
    if (command === undefined) return `${head}${shell` ${flagsFor("", CREDENTIALS)}`} ${rest}`;
    if (command.includes("--from-dir")) return whole;
    // For these commands, --group selects the data, which the message has already done.
    const omitted = /^kvraft (backup|usage)/.test(command) ? ["group"] : [];
    return `${quote}${command}${shell` ${flagsFor(command, omitted)}`}${quote}`;
  });
}
