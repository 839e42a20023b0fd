// Derives the lab tester's hints for a student ("Look here first") from the journal, the event log of a failed run.

import { encode } from "../../../runtime/index.js";
import { undecided } from "./causes.js";
import { electionHint } from "./election-hints.js";
import { nameOf, ofType, pathOf } from "../journal/facts.js";
import type { Journal } from "../journal/journal.js";
import { LabError } from "../lab-error.js";
import { logHint, staleRequestHint } from "./log-hints.js";
import { wrongVoteHint } from "./wrong-votes.js";
import type { Guarantee } from "../guarantees.js";

/**
 * A handler that has not replied for this long is stuck. The labs' network delays calls by up to 7 s, but handlers not
 * at all.
 */
const STUCK_MS = 1000;

/**
 * The violated guarantees that failed elections or slow handlers can explain. `undefined` is a failure that names no
 * guarantee.
 */
const LIVENESS: ReadonlySet<Guarantee | undefined> = new Set([
  undefined,
  "elects",
  "needsMajority",
  "staysLeader",
  "sharesTerm",
  "agrees",
  "answers",
  "resends",
  "submits",
] as const);

/**
 * Returns what a failed run shows about its cause. It has at most one hint about Raft, because one mistake causes many
 * symptoms.
 */
export function hintsOf(journal: Journal, error?: unknown): string[] {
  const { hint, broken } = error instanceof LabError ? error : { hint: undefined, broken: undefined };
  const known = staleRequestHint(journal, broken) ?? wrongVoteHint(journal, broken) ?? hint;
  if (known !== undefined) return [known];
  const isSlow = LIVENESS.has(broken) && !journal.hasPauses;
  const hints = [
    (isSlow ? noMessages(journal) : null) ??
      logHint(journal, broken) ??
      (isSlow ? electionHint(journal, broken) : null),
    isSlow ? stuckHandler(journal) : null,
    repeatedWrite(journal),
    broken === "linearizable" || broken === "answers" ? readFromMemory(journal) : null,
  ];
  return hints.filter((text) => text !== null);
}

function noMessages(journal: Journal): string | null {
  if (journal.ageMs < STUCK_MS || ofType(journal, "sent").length > 0) return null;
  return "No server has called another. Start an election timer in makeRaft, and request votes when it fires.";
}

/**
 * A leader without a majority rightly keeps a clerk waiting, so a clerk's request counts only after its server's term
 * has changed.
 */
function stuckHandler(journal: Journal): string | null {
  const open = new Map(ofType(journal, "arrived").map((fact) => [fact.call, fact.at]));
  for (const { call } of ofType(journal, "replied", "lost")) open.delete(call);
  const states = ofType(journal, "state");
  for (const [call, at] of open) {
    const { to, isClient } = pathOf(call);
    const silence = `S${to} has not replied to a ${nameOf(call)} for ${Math.round(journal.now - at)} ms`;
    if (journal.now - at <= STUCK_MS || journal.servers[to]!.raft === null) continue;
    if (!isClient) return `${silence}. Raft's handlers need not wait for anything.`;
    const before = states.findLast((fact) => fact.server === to && fact.at <= at)?.term ?? 0;
    const deposed = states.find((fact) => fact.server === to && fact.at >= at && fact.term > before);
    if (deposed === undefined || journal.now - deposed.at <= STUCK_MS) continue;
    return `${silence}, although it has left term ${before} since. The command may never be applied, so stop waiting when the term changes.`;
  }
  return null;
}

/**
 * A value that holds an append more often than the clerks have written it shows a request that was carried out twice.
 */
function repeatedWrite(journal: Journal): string | null {
  const { invoked, value: last = "" } = ofType(journal, "returned").at(-1) ?? {};
  if (invoked?.type !== "invoked") return null;
  const writes = ofType(journal, "invoked").filter(
    ({ f, key, value }) => f !== "get" && key === invoked.key && value !== "",
  );
  const isRepeated = (text: string): boolean =>
    last.indexOf(text) !== last.lastIndexOf(text) &&
    last.split(text).length - 1 > writes.filter(({ value }) => value.includes(text)).length;
  const text = writes.find(({ f, value }) => f === "append" && isRepeated(value))?.value;
  if (text === undefined) return null;
  const server = secondAfterSnapshot(journal, text);
  const seen = server === null ? "" : ` S${server} had the first from a snapshot, and applied the second.`;
  return undecided(`The append "${text}" took effect more than once.${seen}`, [
    "A clerk resends a request under the same number.",
    "Every server must remember the last one that was applied for each clerk, and skip it when it comes again.",
    server !== null && "A snapshot holds each clerk's last request, and a server takes it from there.",
  ]);
}

/**
 * Returns a server that applied only a repetition of the command with this text, because a snapshot covered the first.
 */
function secondAfterSnapshot(journal: Journal, text: string): number | null {
  const indices = new Set<number>();
  const own = journal.servers.map(() => new Set<number>());
  for (const fact of ofType(journal, "started", "applied")) {
    if (fact.type === "started") {
      own[fact.server]!.clear();
    } else if (fact.msg.type === "snapshot") {
      own[fact.server]!.clear();
    } else if (Buffer.from(encode(fact.msg.command)).includes(text)) {
      const { index } = fact.msg;
      indices.add(index);
      own[fact.server]!.add(index);
      if (!own[fact.server]!.has(Math.min(...indices))) return fact.server;
    }
  }
  return null;
}

/**
 * Finds a read that bypassed the log. If a read goes through the log, its server applies at least one entry between the
 * call and the reply.
 */
function readFromMemory(journal: Journal): string | null {
  // The applied entries are seen only if applyCh is a Channel.
  if (ofType(journal, "applied").length === 0) return null;
  const applied = journal.servers.map(() => -1);
  /** By clerk: when its operation began, and which server has answered it last. */
  const began = new Map<number, number>();
  const answered = new Map<number, number>();
  let hint: string | null = null;
  for (const [i, fact] of journal.facts.entries()) {
    if (fact.type === "applied") {
      applied[fact.server] = i;
    } else if (fact.type === "invoked") {
      began.set(fact.client, i);
    } else if (fact.type === "answered" && pathOf(fact.call).isClient) {
      answered.set(pathOf(fact.call).from, pathOf(fact.call).to);
    } else if (fact.type === "returned" && fact.invoked.type === "invoked" && fact.invoked.f === "get") {
      const { client, key } = fact.invoked;
      const server = answered.get(client);
      if (server === undefined || applied[server]! > began.get(client)!) continue;
      hint = undecided(`S${server} answered get(${key}) from memory: it applied nothing meanwhile.`, [
        "A read goes through the log, unless its server has confirmed with a majority that it still leads (§8).",
        "A server answers only after it has applied all that was committed before the read.",
      ]);
    }
  }
  return hint;
}
