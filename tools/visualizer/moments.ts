// The conditions at which a lesson of the visualizer can pause, such as "S0 leads term 2". Each is a sentence pattern
// (see sentences.ts) with a predicate on the recorded run.

import { EventKind, MESSAGE_KINDS, ROLES } from "../../sim/internal.js";
import type { Run } from "./page/run.js";
import type { ServerState } from "./page/state.js";
import { CLIENT, numbersOf, sentence, SERVER, SERVERS, WORD, type Sentence } from "./sentences.js";
import { MAP_SERVER } from "./sharded-plan.js";

/** The state of the servers right after an event of a run. */
export interface Scene {
  readonly run: Run;
  readonly event: number;
  readonly servers: readonly ServerState[];
}

/** A condition on a scene. */
export type Moment = (scene: Scene) => boolean;

/** Returns a condition that holds if `isSo` holds for each of the named servers. */
const each =
  (names: string, isSo: (server: ServerState, number: number, scene: Scene) => boolean): Moment =>
  (scene) =>
    numbersOf(names).every((number) => isSo(scene.servers[number] as ServerState, number, scene));

const roleOf = (server: ServerState): string => ROLES[server.role] as string;
const leads = (server: ServerState, term: string | undefined): boolean =>
  server.isUp && roleOf(server) === "leader" && (term === undefined || server.term === Number(term));

/** The pattern that names a log entry: by a client's write, or by its index and optionally its term. */
const ENTRY = `((?:put|append) ${WORD.replace("(", "(?:")} ${WORD.replace("(", "(?:")}|entry \\d+(?: of term \\d+)?)`;

/**
 * Returns the indexes at which a server's log has the entry. Entries that were compacted into a snapshot do not count.
 */
function placesOf(entry: string, server: ServerState, run: Run): number[] {
  const [, at, term] = /^entry (\d+)(?: of term (\d+))?$/.exec(entry) ?? [];
  return server.log.flatMap((number, i) => {
    const index = server.snapshotIndex + i + 1;
    const isTerm = term === undefined || run.entryTerm(number) === Number(term);
    const isIt = at === undefined ? run.entryText(number).startsWith(writtenAs(entry)) : index === Number(at) && isTerm;
    return isIt ? [index] : [];
  });
}

/** Converts a write from a lesson's form, `put x 1`, to the record's, `put x "1"`. */
function writtenAs(operation: string): string {
  const [kind, key, value] = operation.split(" ");
  return `${kind} ${key} "${value}"`;
}

function isCommitted(entry: string, server: ServerState, run: Run): boolean {
  return placesOf(entry, server, run).some((index) => index <= server.commit);
}

function valueOf(key: string, server: ServerState, run: Run): string | undefined {
  for (const [text, stored] of server.store) if (run.text(text) === key) return stored.value;
  return undefined;
}

/** Converts a name such as "S0" or "c0" to the record's actor number, which is negative for clients. */
const actorOf = (name: string): number => (name.startsWith("S") ? Number(name.slice(1)) : -1 - Number(name.slice(1)));

const MESSAGE = `((?:${MESSAGE_KINDS.filter((name) => name !== "other" && !name.endsWith(" reply")).join("|")})(?: reply)?)`;
const ENDS = "from ([Sc]\\d+) to ([Sc]\\d+)";

const ofMessage =
  (kind: number, name: string, from: string, to: string): Moment =>
  ({ run, event }) => {
    const message = run.kind[event] === kind ? run.messageOf(event) : null;
    if (message === null || MESSAGE_KINDS[message.kind] !== name) return false;
    return message.from === actorOf(from) && message.to === actorOf(to);
  };

/** Holds at an event of this kind on this server. `run.a` is the column that has such an event's server. */
const onServer =
  (kind: number, server: string): Moment =>
  ({ run, event }) =>
    run.kind[event] === kind && run.a[event] === Number(server.slice(1));

/** The conditions at which a lesson can stop. */
export const MOMENTS: readonly Sentence<Moment>[] = [
  sentence("S0 S1 are up", `${SERVERS} (?:is|are) up`, (names) => each(names, (server) => server.isUp)),
  sentence("S0 is down", `${SERVERS} (?:is|are) down`, (names) => each(names, (server) => !server.isUp)),
  sentence("S0 is a candidate", `${SERVERS} (?:is a candidate|are candidates)`, (names) =>
    each(names, (server) => roleOf(server) === "candidate"),
  ),
  sentence("S0 is a follower", `${SERVERS} (?:is a follower|are followers)`, (names) =>
    each(names, (server) => roleOf(server) === "follower"),
  ),
  sentence("S0 leads term 2", `${SERVER} leads(?: term (\\d+))?`, (names, term) =>
    each(names, (server) => leads(server, term)),
  ),
  sentence(
    "somebody leads term 2",
    "somebody leads(?: term (\\d+))?",
    (term) =>
      ({ servers }) =>
        servers.some((server) => leads(server, term)),
  ),
  sentence(
    "nobody leads",
    "nobody leads",
    () =>
      ({ servers }) =>
        !servers.some((server) => leads(server, undefined)),
  ),
  sentence("S1 S2 follow S0", `${SERVERS} follows? ${SERVER}`, (names, leader) =>
    each(names, (server) => roleOf(server) === "follower" && server.leader === Number(leader.slice(1))),
  ),
  sentence("S1 votes for S0", `${SERVERS} votes? for ${SERVER}`, (names, candidate) =>
    each(names, (server) => server.votedFor === Number(candidate.slice(1))),
  ),
  sentence("S0 is in term 2", `${SERVERS} (?:is|are) in term (\\d+)`, (names, term) =>
    each(names, (server) => server.term === Number(term)),
  ),
  sentence("S0 counts S0 S1 S2 as voters", `${SERVERS} counts? ${SERVERS} as voters`, (names, voters) =>
    each(names, (server) => String(server.voters?.toSorted((a, b) => a - b)) === String(numbersOf(voters))),
  ),
  sentence("S3 is a learner", `${SERVERS} (?:is a learner|are learners)`, (names) =>
    each(names, (server, number) => server.learners.includes(number)),
  ),

  sentence("put x 1 is on S0 S1", `${ENTRY} is on ${SERVERS}`, (entry, names) =>
    each(names, (server, _, { run }) => placesOf(entry, server, run).length > 0),
  ),
  sentence("put x 1 is not on S2", `${ENTRY} is not on ${SERVERS}`, (entry, names) =>
    each(names, (server, _, { run }) => placesOf(entry, server, run).length === 0),
  ),
  sentence("put x 1 is twice on S0", `${ENTRY} is twice on ${SERVERS}`, (entry, names) =>
    each(names, (server, _, { run }) => placesOf(entry, server, run).length === 2),
  ),
  sentence("put x 1 is committed on S0", `${ENTRY} is committed on ${SERVERS}`, (entry, names) =>
    each(names, (server, _, { run }) => isCommitted(entry, server, run)),
  ),
  sentence(
    "put x 1 is not committed",
    `${ENTRY} is not committed`,
    (entry) =>
      ({ run, servers }) =>
        !servers.some((server) => isCommitted(entry, server, run)),
  ),
  sentence("x is 1 on S0 S1", `${WORD} is ${WORD} on ${SERVERS}`, (key, value, names) =>
    each(names, (server, _, { run }) => valueOf(key, server, run) === value),
  ),

  sentence("S2 restores a snapshot", `${SERVER} restores a snapshot`, (server) => onServer(EventKind.restore, server)),

  sentence("the shard is frozen on S1", `the shard is (arriving|serving|frozen|gone) on ${SERVERS}`, (state, names) =>
    each(names, (server) => server.shard?.state === state),
  ),
  sentence("the map names S2", `the map names ${SERVER}`, (owner) =>
    each(`S${MAP_SERVER}`, (server) => server.shard?.state === `owner ${owner}`),
  ),

  sentence("RequestVote from S0 to S1 leaves", `${MESSAGE} ${ENDS} leaves`, (name, from, to) =>
    ofMessage(EventKind.send, name, from, to),
  ),
  sentence("RequestVote from S0 to S1 arrives", `${MESSAGE} ${ENDS} arrives`, (name, from, to) =>
    ofMessage(EventKind.deliver, name, from, to),
  ),
  sentence("Request reply from S0 to c0 is lost", `${MESSAGE} ${ENDS} is lost`, (name, from, to) =>
    ofMessage(EventKind.drop, name, from, to),
  ),

  sentence("c0 has an answer to put x 1", `${CLIENT} has an answer to (.+)`, (client, call) => ({ run, event }) => {
    const operation = run.kind[event] === EventKind.return ? run.operationOf(event) : null;
    return operation?.client === actorOf(client) && operation.outcome === "ok" && callOf(operation) === call;
  }),
];

function callOf({
  argument,
  name,
  key,
}: {
  readonly name: string;
  readonly key: string;
  readonly argument: string;
}): string {
  return argument === "" ? `${name} ${key}` : `${name} ${key} ${argument.replaceAll('"', "")}`;
}
