import { decode, encode } from "../../runtime/index.js";
import { nameOf, pathOf, type Fact, type Journal } from "./journal.js";

type FactOf<Type extends Fact["type"]> = Extract<Fact, { type: Type }>;

/** A handler that has not replied for this long is stuck. The labs' network delays calls by up to 7 s, but handlers not at all. */
const STUCK_MS = 1000;
/** Elections in the last five seconds that no healthy cluster needs. */
const MANY_TERMS = 8;

/** The usual mistakes, found in what can be seen of a run. */
export function hintsOf(journal: Journal): string[] {
  return HINTS.map((hint) => hint(journal)).filter((text) => text !== null);
}

const ofType = <Type extends Fact["type"]>({ facts }: Journal, ...types: Type[]): FactOf<Type>[] =>
  facts.filter((fact) => (types as string[]).includes(fact.type)) as FactOf<Type>[];

const HINTS: readonly ((journal: Journal) => string | null)[] = [
  noMessages,
  stuckHandler,
  restlessTerms,
  forgottenTerm,
  twoVotes,
  nothingApplied,
  repeatedWrite,
  readFromMemory,
];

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

function restlessTerms(journal: Journal): string | null {
  const from = journal.now - 5000;
  // A server that is cut off from the majority keeps starting elections, and rejoins with a higher term.
  const isCut = journal.servers.some(({ side }) => side !== journal.servers[0]!.side);
  if (isCut || ofType(journal, "sides").some(({ at }) => at >= from)) return null;
  const terms = ofType(journal, "state").filter(({ at }) => at >= from);
  const [lowest, highest] = [Math.min(...terms.map(({ term }) => term)), Math.max(...terms.map(({ term }) => term))];
  if (highest - lowest < MANY_TERMS) return null;
  const ledTerms = terms.filter(({ isLeader }) => isLeader).length;
  return ledTerms > 1
    ? `Terms ${lowest} to ${highest} went by in 5 s, although there were leaders: does an AppendEntries reset the election timer?`
    : `Terms ${lowest} to ${highest} went by in 5 s without a leader: are the election timeouts random, and long enough (300 ms and more)?`;
}

function forgottenTerm(journal: Journal): string | null {
  const highest = new Map<number, number>();
  const restarted = new Set<number>();
  for (const fact of ofType(journal, "state", "crashed")) {
    const { server } = fact;
    if (fact.type === "crashed") restarted.add(server);
    else if (fact.term < (highest.get(server) ?? 0)) {
      const [before, now] = [highest.get(server), fact.term];
      return restarted.has(server)
        ? `S${server} was in term ${before}, and after its restart in term ${now}: save the term before you reply, and read it in makeRaft.`
        : `S${server} went back from term ${before} to term ${now}: terms only grow (§5.1).`;
    } else highest.set(server, fact.term);
  }
  return null;
}

/** By the names of Figure 2, which most implementations use. */
function twoVotes(journal: Journal): string | null {
  const votes = new Map<string, number>();
  for (const { call, reply } of ofType(journal, "replied")) {
    if (nameOf(call) !== "RequestVote" || !(reply instanceof Uint8Array)) continue;
    const { term } = decode(call.request) as { term?: unknown };
    const answer = decode(reply) as { voteGranted?: unknown; granted?: unknown };
    if (typeof term !== "number" || (answer.voteGranted ?? answer.granted) !== true) continue;
    const { from, to } = pathOf(call);
    const before = votes.get(`${to} ${term}`);
    if (before !== undefined && before !== from) {
      return `S${to} voted for S${before} and for S${from} in term ${term}: a server has one vote per term, also after a restart (§5.2).`;
    }
    votes.set(`${to} ${term}`, from);
  }
  return null;
}

function nothingApplied(journal: Journal): string | null {
  if (!journal.hasCommands || ofType(journal, "applied").length > 0) return null;
  if (!journal.servers.some(({ isLeader }) => isLeader)) return null;
  return "There is a leader, and it was given commands, but no server has sent anything to applyCh.";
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
