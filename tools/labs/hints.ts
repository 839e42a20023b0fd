import { encode } from "../../runtime/index.js";
import { electionHint } from "./election-hints.js";
import { nameOf, ofType, pathOf } from "./facts.js";
import type { Journal } from "./journal.js";
import { LabError } from "./lab-error.js";
import { logHint, staleRequestHint } from "./log-hints.js";

/** A handler that has not replied for this long is stuck. The labs' network delays calls by up to 7 s, but handlers not at all. */
const STUCK_MS = 1000;

/** Returns the likely causes of a failed run. It names at most one mistake in Raft, because one causes many symptoms. */
export function hintsOf(journal: Journal, error?: unknown): string[] {
  const { hint, broken } = error instanceof LabError ? error : { hint: undefined, broken: undefined };
  const known = staleRequestHint(journal, broken) ?? hint;
  if (known !== undefined) return [known];
  const ofRaft = noMessages(journal) ?? logHint(journal, broken) ?? electionHint(journal, broken);
  return [ofRaft, stuckHandler(journal), repeatedWrite(journal), readFromMemory(journal)].filter(
    (text) => text !== null,
  );
}

function noMessages(journal: Journal): string | null {
  if (ofType(journal, "sent").length > 0) return null;
  return "No server has called another. Start an election timer in makeRaft, and request votes when it fires.";
}

function stuckHandler(journal: Journal): string | null {
  const open = new Map(ofType(journal, "arrived").map((fact) => [fact.call, fact.at]));
  for (const { call } of ofType(journal, "replied", "lost")) open.delete(call);
  const stuck = [...open].find(([, at]) => journal.now - at > STUCK_MS);
  if (stuck === undefined) return null;
  const [call, at] = stuck;
  const ms = Math.round(journal.now - at);
  const { to, isClient } = pathOf(call);
  const before = ofType(journal, "state").findLast((fact) => fact.server === to && fact.at <= at)?.term ?? 0;
  const now = journal.servers[to]!.term;
  const isDeposed = isClient && before < now;
  const cause = isDeposed
    ? `its term was ${before} then and is ${now} now, so the command may never be applied. Stop waiting when the term changes.`
    : "its handler waits for something that never comes.";
  return `S${to} has not replied to a ${nameOf(call)} for ${ms} ms: ${cause}`;
}

/** The clients' appends differ from each other, so a value that holds one twice shows a request that was carried out twice. */
function repeatedWrite(journal: Journal): string | null {
  const last = ofType(journal, "returned").at(-1)?.value ?? "";
  const appends = ofType(journal, "invoked").filter(({ f, value }) => f === "append" && value !== "");
  const text = appends.find(({ value }) => last.indexOf(value) !== last.lastIndexOf(value))?.value;
  if (text === undefined) return null;
  const repeated = `The append "${text}" took effect twice: its clerk retried because no reply came.`;
  const server = secondAfterSnapshot(journal, text);
  return server === null
    ? `${repeated} Number each clerk's requests, remember the last one that was applied, and skip it when it comes again.`
    : `${repeated} S${server} had the first from a snapshot and applied the second: a snapshot must also hold each clerk's last request, and a server must take it from there.`;
}

/** A server that applied only a repetition of the command with this text, because a snapshot covered the first. */
function secondAfterSnapshot(journal: Journal, text: string): number | null {
  const indices = new Set<number>();
  const own = journal.servers.map(() => new Set<number>());
  for (const fact of ofType(journal, "started", "applied")) {
    if (fact.type === "started") own[fact.server]!.clear();
    else if (fact.msg.type === "snapshot") own[fact.server]!.clear();
    else if (Buffer.from(encode(fact.msg.command)).includes(text)) {
      const { index } = fact.msg;
      indices.add(index);
      own[fact.server]!.add(index);
      if (!own[fact.server]!.has(Math.min(...indices))) return fact.server;
    }
  }
  return null;
}

/** The server that answers a read from the log applies something for it, at the latest the read itself. */
function readFromMemory(journal: Journal): string | null {
  const applied = journal.servers.map(() => -1);
  /** By clerk: when its operation began, and which server has answered it last. */
  const began = new Map<number, number>();
  const answered = new Map<number, number>();
  let hint: string | null = null;
  for (const [i, fact] of journal.facts.entries()) {
    if (fact.type === "applied") applied[fact.server] = i;
    else if (fact.type === "invoked") began.set(fact.client, i);
    else if (fact.type === "answered" && pathOf(fact.call).isClient) {
      answered.set(pathOf(fact.call).from, pathOf(fact.call).to);
    } else if (fact.type === "returned" && fact.invoked.type === "invoked" && fact.invoked.f === "get") {
      const { client, key } = fact.invoked;
      const server = answered.get(client);
      if (server === undefined || applied[server]! > began.get(client)!) continue;
      hint = `S${server} answered get(${key}) from memory. It may have been deposed, or not have applied all that is committed: send reads through the log, too.`;
    }
  }
  return hint;
}
