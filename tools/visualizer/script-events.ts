// The events that a lesson of the visualizer or a script of the terminal demo can contain, such as "S0 crashes" or "c0
// puts x 1". Each is a sentence pattern (see sentences.ts) that adds to a plan.

import type { Fault, MemberChange, Operation, Plan } from "../sweep/index.js";
import { AND, CLIENT, KEY, namesIn, numbersOf, QUOTED, sentence, SERVER, SERVERS, WORD } from "./sentences.js";
import type { Cast, Sentence } from "./sentences.js";
import { MAP_SERVER } from "./sharded-plan.js";

/** Adds a scripted event to a lesson's plan. Returns the reason if the event is not possible at that time. */
type ScriptEvent = (script: Script, atMs: number) => string | undefined | void;

/** A fault that lasts until the lesson ends it. */
interface Open {
  readonly fault: Fault;
  /** The key by which a later event ends the fault: a server's name, "links" or "loss". */
  readonly by: string;
}

/** Collects a lesson's events as the parts of a plan. */
export class Script {
  readonly faults: Fault[] = [];
  readonly changes: MemberChange[] = [];
  readonly electionTimeouts: { server: number; atMs: number }[] = [];
  readonly moves: { server: number; atMs: number }[] = [];
  readonly #operations: { client: number; atMs: number; operation: Operation }[] = [];
  readonly #cast: Cast;
  #open: Open[] = [];

  constructor(cast: Cast) {
    this.#cast = cast;
  }

  /** Returns the names of all servers and clients but these. */
  othersThan(names: readonly string[]): string[] {
    const all = (kind: string, length: number): string[] => Array.from({ length }, (_, number) => kind + number);
    return [...all("S", this.#cast.servers), ...all("c", this.#cast.clients)].filter((name) => !names.includes(name));
  }

  /**
   * Handles an event that can have no effect. A script of the demo refuses it, so this returns `reason`. A lesson
   * allows it, so this returns undefined.
   */
  pointless(reason: string): string | undefined {
    return this.#cast.genre === "script" ? reason : undefined;
  }

  isDown(server: number): boolean {
    return this.#open.some(({ by }) => by === `S${server}`);
  }

  /** Begins a fault that lasts until `end` is called with the same `by`. */
  begin(by: string, fault: Fault): void {
    this.#open.push({ by, fault });
  }

  /** Ends the open faults that have this key. Returns false if there are none. */
  end(by: string, atMs: number): boolean {
    const ended = this.#open.filter((open) => open.by === by);
    for (const { fault } of ended) this.faults.push({ ...fault, forMs: atMs - fault.atMs });
    this.#open = this.#open.filter((open) => open.by !== by);
    return ended.length > 0;
  }

  operate(
    client: number,
    atMs: number,
    given: Pick<Operation, "kind" | "key" | "value" | "timeoutMs">,
  ): string | undefined {
    // The operation is pipelined, so it starts at its scripted time even if the previous one has not returned.
    const operation = { thinkMs: 0, byAbort: false, pipelined: true, ...given };
    this.#operations.push({ client, atMs, operation });
    const [reserved] = RESERVED.exec(given.value) ?? [];
    if (reserved !== undefined) return `the simulator's checks reserve "${reserved}"; write a value without it`;
    return this.#cast.genre === "lesson" ? this.#repetitionIn(given.key) : undefined;
  }

  /**
   * Returns an error text if a letter is written twice to a key with appends. The simulator's checks would take that
   * for an append that was applied twice.
   */
  #repetitionIn(key: string): string | undefined {
    const own = this.#operations.map(({ operation }) => operation).filter((operation) => operation.key === key);
    if (!own.some(({ kind }) => kind === "append")) return undefined;
    const letters = own.map(({ value }) => value.replaceAll(/\d/g, "")).join("");
    const [, repeated] = /(.).*\1/.exec(letters) ?? [];
    return repeated && `"${repeated}" was written to ${key} before; use each letter once where you append`;
  }

  /** Ends the faults that are still open when the lesson ends. */
  finish(endMs: number): void {
    for (const by of new Set(this.#open.map((open) => open.by))) this.end(by, endMs);
    this.faults.sort((a, b) => a.atMs - b.atMs);
  }

  clients(count: number): Plan["clients"] {
    return Array.from({ length: count }, (_, client) => {
      let beforeMs = 0;
      const own = this.#operations.filter((each) => each.client === client);
      const operations = own.map(({ atMs, operation }) => {
        const thinkMs = atMs - beforeMs;
        beforeMs = atMs;
        return { ...operation, thinkMs };
      });
      return { operations };
    });
  }
}

/** The fault injector never drops a larger share of the messages. */
const MOST_LOSS = 0.9;
const ACTORS = `([Sc]\\d+(?:${AND}[Sc]\\d+)*)`;
/** All servers and clients that the sentence does not name. */
const REST = "the (?:rest|others)";
const SIDE = `(?:${ACTORS}|${REST})`;
const VALUE = `(${WORD.replace("(", "(?:")}|${QUOTED})`;
/** The simulator splits the values that clients read at these characters (../sweep/values.ts). */
const RESERVED = /[;~]/;
const OPERATION_KINDS = { puts: "put", appends: "append", reads: "read", gets: "get", deletes: "delete" } as const;

/** The events that a lesson can script. */
export const SCRIPT_EVENTS: readonly Sentence<ScriptEvent>[] = [
  sentence("S0 times out", `${SERVER} times out`, (server) => (script, atMs) => {
    script.electionTimeouts.push({ server: numberOf(server), atMs });
    return script.isDown(numberOf(server)) ? script.pointless(`${server} is down`) : undefined;
  }),
  sentence("S0 crashes", `${SERVERS} crash(?:es)?`, (servers) => (script, atMs) => {
    const down = numbersOf(servers).find((server) => script.isDown(server));
    for (const server of numbersOf(servers)) {
      script.begin(`S${server}`, { kind: "crash", atMs, forMs: 0, servers: [server], power: false });
    }
    return down === undefined ? undefined : script.pointless(`S${down} is already down`);
  }),
  sentence("S0 restarts", `${SERVERS} restarts?`, (servers) => (script, atMs) => {
    const up = numbersOf(servers).find((server) => !script.end(`S${server}`, atMs));
    return up === undefined ? undefined : `S${up} is not down`;
  }),
  // In these two, a missing side means all the others.
  sentence(
    "S0 is cut off from S1 S2",
    `${ACTORS} (?:is|are) cut off(?: from (?:${REST}|${ACTORS}))?`,
    (named, other?: string) => (script, atMs) => {
      const one = namesIn(named);
      const rest = other === undefined ? script.othersThan(one) : namesIn(other);
      return partition(script, atMs, [one, rest]);
    },
  ),
  sentence(
    "S0 no longer hears S1",
    `${SERVERS} no longer hears?(?: ${REST}| ${SERVERS})?`,
    (to, from?: string) => (script, atMs) => {
      const senders = from === undefined ? serversAmong(script.othersThan(namesIn(to))) : numbersOf(from);
      const links = senders.flatMap((a) => numbersOf(to).map((b) => [a, b] as const));
      script.begin("links", { kind: "cut", atMs, forMs: 0, links });
      return links.length === 0 ? script.pointless("there are no others") : undefined;
    },
  ),
  // These two are written as the demo prints them.
  sentence("partition S0 | S1 S2", `partition (${SIDE}(?: ?\\| ?${SIDE})+)`, (text) => (script, atMs) => {
    // Only "the rest" has no names.
    const named = text.split("|").map(namesIn);
    if (named.filter((side) => side.length === 0).length > 1) return 'only one side can be "the rest"';
    const sides = named.map((side) => (side.length > 0 ? side : script.othersThan(named.flat())));
    return partition(script, atMs, sides);
  }),
  sentence("loss of 10%", "loss (?:of )?(\\d+(?:\\.\\d+)?) ?%", (percent) => (script, atMs) => {
    const rate = Number(percent) / 100;
    if (rate > MOST_LOSS) return `the loss can be ${MOST_LOSS * 100}% at most; to drop all messages, use a partition`;
    script.end("loss", atMs);
    if (rate > 0) script.begin("loss", { kind: "loss", atMs, forMs: 0, rate });
    return undefined;
  }),
  sentence("the network heals", "the network heals", () => (script, atMs) => {
    const wasCut = script.end("links", atMs);
    const wasLossy = script.end("loss", atMs);
    return wasCut || wasLossy ? undefined : "no link is cut";
  }),
  sentence("S0 takes a snapshot", `${SERVER} takes a snapshot`, (server) => (script, atMs) => {
    script.faults.push({ kind: "snapshot", atMs, forMs: 0, server: numberOf(server) });
    return script.isDown(numberOf(server)) ? script.pointless(`${server} is down`) : undefined;
  }),
  sentence("the leader hands over to S1", `the leader hands over to ${SERVER}`, (server) => (script, atMs) => {
    script.faults.push({ kind: "transfer", atMs, forMs: 0, server: numberOf(server) });
  }),
  sentence("S3 is added", `${SERVERS} (?:is|are) added`, (servers) => (script, atMs) => {
    for (const server of numbersOf(servers)) script.changes.push({ type: "add", atMs, server, isVoter: true });
  }),
  sentence("S0 is removed", `${SERVERS} (?:is|are) removed`, (servers) => (script, atMs) => {
    for (const server of numbersOf(servers)) script.changes.push({ type: "remove", atMs, server });
  }),
  sentence("the shard moves to S2", `the shard moves to ${SERVER}`, (server) => (script, atMs) => {
    script.moves.push({ server: numberOf(server), atMs });
    return numberOf(server) === MAP_SERVER
      ? `${server} holds the map, and cannot own the shard`
      : script.pointless("the demo has no shards");
  }),
  ...(
    [
      ["c0 puts x 1", "puts", ` ${VALUE}`],
      ["c0 appends x b", "appends", ` ${VALUE}`],
      ["c0 reads x", "reads", "()"],
      ["c0 gets x", "gets", "()"],
      ["c0 deletes x", "deletes", "()"],
    ] as const
  ).map(([form, verb, value]) =>
    // The optional suffix sets a timeout. Without it, the client waits forever.
    sentence(form, `${CLIENT} ${verb} ${KEY}${value}(?:, waiting (\\d+) ms)?`, (client, key, text, timeout) => {
      const operation = { kind: OPERATION_KINDS[verb], key, value: unquoted(text), timeoutMs: Number(timeout ?? 0) };
      return (script: Script, atMs: number) => script.operate(numberOf(client), atMs, operation);
    }),
  ),
];

/** Begins a partition. Each side lists the names of its servers and clients. */
function partition(script: Script, atMs: number, sides: readonly (readonly string[])[]): string | undefined {
  const sideOfClient: number[] = [];
  for (const [i, side] of sides.entries()) {
    for (const name of side) if (name.startsWith("c")) sideOfClient[numberOf(name)] = i;
  }
  const clients = Array.from(sideOfClient, (side) => side ?? -1);
  script.begin("links", { kind: "partition", atMs, forMs: 0, groups: sides.map(serversAmong), clients });
  if (sides.some((side) => side.length === 0)) return script.pointless("there are no others");
  const twice = sides.flat().find((name) => sides.filter((side) => side.includes(name)).length > 1);
  return twice === undefined ? undefined : script.pointless(`${twice} is on both sides; "the rest" names all others`);
}

function unquoted(value: string): string {
  return value.startsWith('"') ? (JSON.parse(value) as string) : value;
}

function numberOf(name: string): number {
  return Number(name.slice(1));
}

function serversAmong(names: readonly string[]): number[] {
  return names.filter((name) => name.startsWith("S")).map(numberOf);
}
