// Adds the user's connection flags to the commands that messages suggest. For example, `see "kvraft status"` becomes
// `see "kvraft status --config prod.json"`.
//
// A suggested command must reach the same cluster as the command that printed it. The library's messages cannot know
// how the user named that cluster, so the command line adds the user's flags to the commands in them.
//
// Users' text must stay as it is. It reaches a message in two ways: a stored key or prefix as a JSON string, and a word
// of the command line in any form. The search for commands steps over both.

import { flagWords, shell, sourcesOf, visible, visibleJson, type Settings } from "../../runtime/index.js";
import type { FoundCluster } from "../../server/config/find-cluster.js";
import { addressText } from "../../transport/index.js";
import type { Texts } from "./command.js";

const COMMAND = /kvraft (?:status|member|shards|user|backup|usage|verify)\b/;
/**
 * Matches the word that introduces a quoted command. No message puts a quoted key after one of these words, so a key
 * cannot be mistaken for a command.
 */
const INTRODUCTION = /(?<=^|(?:\b(?:run|see|use|check|with|repeat|once|until)|, or|[;.:]) )/;
/** Matches a quoted command that calls a cluster. One that is meant for another cluster is not matched. */
const QUOTED = `${INTRODUCTION.source}(["\`])(${COMMAND.source}(?:[^"\`\\n]|(?<= )"\\S*")*)\\1(?! (?:at|on) )`;
/** Matches the command in a denial. It has no quotes and takes the rest of the line, because it may name any key. */
const FOR_OPERATOR = /(an operator can [a-z ]+: \w+ user add) (.*)/;
const JSON_STRING = /"(?:[^"\\\n]|\\[^\n])*"/;

/** What is known about a command apart from its flags. */
export interface Invocation {
  readonly operands?: readonly string[];
  /** The cluster that the flags, the variables and the configuration file have named. */
  readonly cluster?: Pick<FoundCluster, "nodes" | "clusterId" | "tls">;
  /** True if the caller's credentials are known to be an operator's. */
  readonly isOperator?: boolean;
}

/** Returns the flags without the caller's credentials. A configuration file may hold those too, so it is replaced. */
function withoutCredentials(texts: Texts, { cluster }: Invocation): Partial<Texts> {
  const { config, secretFile: _secret, "tls.certFile": _cert, "tls.keyFile": _key, ...others } = texts;
  if (config === undefined || cluster === undefined) return others;
  const { nodes, clusterId, tls } = cluster;
  const trust = { "tls.caFile": tls?.caFile, "tls.nodeName": tls?.nodeName };
  return { ...others, nodes: nodes.map(addressText).join(","), clusterId, ...trust };
}

/** Adds the flags among `texts` that belong to `settings`, except secrets, to each command that a message suggests. */
export function withFlags(message: string, settings: Settings, texts: Texts, invocation: Invocation): string {
  const flagsFor = (command: string, given: Partial<Texts>): string[] =>
    sourcesOf(settings).flatMap(({ path, flag, setting }) => {
      const text = given[path];
      if (text === undefined || setting.argument === "<secret>") return [];
      // For these commands, --group selects the data, which the message has already done.
      if (path === "group" && /^kvraft (backup|usage)/.test(command)) return [];
      return command.includes(` ${flag} `) ? [] : flagWords(flag, visible(text));
    });
  const typed = [...(invocation.operands ?? []), ...Object.values(texts)]
    .flatMap((text) => (COMMAND.test(text) ? [visibleJson(text), `"${text}"`, text] : []))
    .map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
  const pattern = new RegExp([...typed, QUOTED, FOR_OPERATOR.source, JSON_STRING.source].join("|"), "gm");
  const forOperator = withoutCredentials(texts, invocation);
  return message.replace(pattern, (whole, quote: string, command?: string, head?: string, rest?: string) => {
    // A caller that is an operator keeps its own credentials in the suggested command only if it was denied a key ("an
    // operator can allow ..."). In the other denials its user was removed, so its credentials would be refused.
    const given = invocation.isOperator && head?.includes("allow") ? texts : forOperator;
    // The flags go first, because the rest may have "--" in it.
    if (head !== undefined) return `${head}${shell` ${flagsFor("", given)}`} ${rest}`;
    if (command === undefined || command.includes("--from-dir")) return whole;
    const needsOperator = /^kvraft user\b/.test(command) && !invocation.isOperator;
    return `${quote}${command}${shell` ${flagsFor(command, needsOperator ? forOperator : texts)}`}${quote}`;
  });
}
