// The short labels of log entries and messages in the visualizer's animated view, and the messages' shapes.

import { MESSAGE_KINDS } from "../../../../sim/internal.js";
import type { Message, Run } from "../run.js";
import { classOf, entriesOf, fieldOf, type MessageClass } from "../message-text.js";

/** The labels of the service's internal log entries, by the start of their text. */
const OWN_ENTRIES: readonly (readonly [begin: string, label: string])[] = [
  ["open", "join"],
  ["end", "leave"],
  ["reads", "no-op"],
  ["rules", "setup"],
  ["time", "setup"],
  ["cluster version", "setup"],
  ["enroll", "setup"],
];

/** The commands of the mover (the client that moves shards), and the queries that only a sharded store has. */
const SHARD_CALLS: readonly (readonly [pattern: RegExp, label: string])[] = [
  [/^freeze /, "freeze"],
  [/^install /, "install"],
  [/^drop /, "drop"],
  [/^report /, "status?"],
  [/^export /, "copy?"],
  [/^(list|read) map\//, "map?"],
  [/^transaction on .*map\/state\/paused/, "begin"],
  [/^transaction on .*map\/state\/shards/, "publish"],
  [/^(transaction on|delete) map\//, "map"],
];

function shardLabel(text: string): string | undefined {
  const [, label] = SHARD_CALLS.find(([pattern]) => pattern.test(text)) ?? [];
  return label;
}

/** Matches each write in an entry's text, such as `put my key "1"; delete y · session 1 no. 4`. */
const WRITES = /(?:^|; )(?:(put|append) (.+?) "((?:[^"\\]|\\.)*)"(?=[ ;.]|$)|delete (.+?)(?=;| ·|$))/g;

/**
 * Returns a short label for a log entry with all its writes, such as "x=4 y+b". `isOwn` marks an internal entry, which
 * clients cannot see.
 */
export function entryLabel(text: string): { readonly label: string; readonly isOwn: boolean } {
  const ofShards = shardLabel(text);
  if (ofShards !== undefined) return { label: ofShards, isOwn: true };
  const writes = Array.from(text.matchAll(WRITES), ([, kind, key, value, deleted]) =>
    deleted === undefined
      ? `${key}${kind === "put" ? "=" : "+"}${value?.replaceAll(/\\(["\\])/g, "$1")}`
      : `−${deleted}`,
  );
  if (writes.length > 0) return { label: writes.join(" "), isOwn: false };
  // A member list shows the number of its voters: "3v".
  const [, voters] = /^voters ([S\d ]+)/.exec(text) ?? [];
  if (voters !== undefined) return { label: `${voters.split(" ").length}v`, isOwn: false };
  const [, label = "no-op"] = OWN_ENTRIES.find(([begin]) => text.startsWith(begin)) ?? [];
  return { label, isOwn: true };
}

/** Returns the short label that is drawn beside a moving message. Heartbeats have none. */
export function messageLabel(run: Run, message: Message): string {
  const kind = MESSAGE_KINDS[message.kind] ?? "other";
  const name = classOf(run, message);
  if (name === "heartbeat") return "";
  const isReply = message.request !== null;
  if (name === "vote") return isReply ? (fieldOf(message, "granted") === true ? "yes" : "no") : "vote?";
  if (name === "append") {
    if (isReply) return fieldOf(message, "hintIndex") === undefined ? "stored" : "no match";
    const entries = entriesOf(message).map((entry) => entryLabel(run.entryText(entry)));
    const last = entries.findLast(({ isOwn }) => !isOwn) ?? entries.at(-1);
    return `${last?.label ?? ""}${entries.length > 1 ? " …" : ""}`;
  }
  if (name === "snapshot") return "snapshot";
  if (!isReply) {
    const text = run.text((fieldOf(message, "operations") as number | undefined) ?? -1);
    if (kind === "EndSession") return "leave";
    const asked =
      shardLabel(text) === undefined ? /^read (?<key>.+?)(?=;| at revision|$)/.exec(text)?.groups?.key : undefined;
    return asked === undefined ? (text === "" ? "join" : entryLabel(text).label) : `${asked}?`;
  }
  const status = Number(fieldOf(message, "status") ?? 0);
  // Status 0 is success. Every refusal, such as "not the leader", gets the same label.
  if (status !== 0) return "not me";
  const results = run.text((fieldOf(message, "results") as number | undefined) ?? -1);
  if (results === "moved") return results;
  if (results.endsWith("of the shard")) return "shard";
  const asked = messageLabel(run, run.messages[message.request] as Message);
  if (asked === "map?" || asked === "status?") return asked.slice(0, -1);
  const [, found] = /^"(.*)" version/.exec(results) ?? [];
  return kind.startsWith("Ask") && found !== undefined ? found : "done";
}

/** The SVG path for each class of message, centred on the origin. */
export const SHAPES: Readonly<Record<MessageClass, string>> = {
  vote: "M0 -10L10 0L0 10L-10 0Z",
  append: "M-8 -8H8V8H-8Z",
  heartbeat: "M-5 0A5 5 0 1 0 5 0A5 5 0 1 0 -5 0Z",
  snapshot: "M-11 -11H11V11H-11ZM-5 -11V11M5 -11V11",
  client: "M-9 0A9 9 0 1 0 9 0A9 9 0 1 0 -9 0Z",
};

export const CLASS_NAMES: Readonly<Record<MessageClass, string>> = {
  vote: "vote",
  append: "new entries",
  heartbeat: "heartbeat",
  snapshot: "snapshot",
  client: "client",
};
