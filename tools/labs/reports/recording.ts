// Converts the lab tester's journal (event log) of a failed run into a `RunRecord`, which the visualizer in
// tools/visualizer shows as a web page.

import type { ObservedCall } from "../../../labrpc/internal.js";
import { decode, getOrMake } from "../../../runtime/index.js";
import {
  clientActor,
  describeData,
  inspectorHtml,
  RunRecorder,
  type HistoryFunction,
  type RunRecord,
} from "../../../sim/internal.js";
import { writeText } from "../../../sim/output/index.js";
import { hintsOf } from "./hints.js";
import { replyOf } from "../journal/facts.js";
import { pathOf, type Fact, type Journal } from "../journal/journal.js";
import { Roles } from "./roles.js";

/** The maximum length of a command's description, in characters. */
const LONGEST = 200;
/** Stands for a snapshot among the commands that a server has applied. */
const SNAPSHOT = "(snapshot)";
/** Stands for a command of which only the index is known. Its term is recorded as 0. */
const UNSEEN = "(not visible)";

/** Who reaches whom, in words: "S0 S1 | S2" is cut between the two. */
function describeSides(sides: readonly number[]): string {
  const groups = new Map<number, string[]>();
  for (const [server, side] of sides.entries()) getOrMake(groups, side, () => []).push(`S${server}`);
  if (groups.size === 1) return "all servers reach each other";
  return `network cut: ${[...groups.values()].map((group) => group.join(" ")).join(" | ")}`;
}

export interface Ending {
  readonly title: string;
  readonly seed: number;
  readonly replay: string;
  /** What went wrong, in one sentence. */
  readonly text: string;
  /** The failure itself, from which the page gets its hints. */
  readonly error?: unknown;
}

/** The journal of a failed run as the visualizer shows it. */
export function recordOf(journal: Journal, { title, seed, replay, text, error }: Ending): RunRecord {
  const clients = journal.facts.map((fact) =>
    "call" in fact && pathOf(fact.call).isClient ? pathOf(fact.call).from : -1,
  );
  const recording = new Recording(new Roles(journal), {
    title,
    seed,
    replay,
    servers: journal.servers.length,
    clients: clients.reduce((most, client) => Math.max(most, client), -1) + 1,
    describe: (command) => (command === SNAPSHOT || command === UNSEEN ? command : describeData(command, LONGEST)),
  });
  for (const fact of journal.facts) recording.add(fact);
  recording.recorder.at(journal.now);
  recording.recorder.violation("failed", text);
  const outcome = { ok: false, text, hints: hintsOf(journal, error) };
  return { ...recording.recorder.finish({ outcome }), isFromOutside: true };
}

/** Writes the visualizer's page of a failed run. @throws InvalidArgumentError if the file cannot be written */
export function writeRecording(file: string, journal: Journal, ending: Ending): void {
  writeText(file, inspectorHtml(recordOf(journal, ending)));
}

/** Carries facts over into a record. */
class Recording {
  readonly recorder: RunRecorder;
  readonly #requests = new Map<ObservedCall, number>();
  readonly #replies = new Map<ObservedCall, number>();
  readonly #operations = new Map<Fact, number>();
  readonly #roles: Roles;
  /** By server, the highest index that it has applied since it started. */
  readonly #applied: number[];
  #partitions = 0;
  #isPartitioned = false;
  #lastSides = "";

  constructor(roles: Roles, options: ConstructorParameters<typeof RunRecorder>[0]) {
    this.recorder = new RunRecorder(options);
    this.#roles = roles;
    this.#applied = Array.from({ length: options.servers }, () => 0);
  }

  add(fact: Fact): void {
    const { recorder } = this;
    recorder.at(fact.at);
    const changed = this.#roles.add(fact);
    // A server votes before it replies, and counts a vote after the reply has arrived.
    if (changed !== null && fact.type !== "answered") this.#step(changed);
    switch (fact.type) {
      case "sent": {
        const { call } = fact;
        const request = recorder.send(callerOf(call), pathOf(call).to, call.method, decode(call.request));
        const purpose = this.#roles.purposeOf(call);
        if (purpose !== undefined) recorder.classify(request, purpose);
        this.#requests.set(call, request);
        break;
      }
      case "arrived":
        recorder.deliver(this.#requests.get(fact.call) ?? -1);
        break;
      case "replied": {
        const { call, reply } = fact;
        const request = this.#requests.get(call) ?? -1;
        this.#replies.set(call, recorder.send(pathOf(call).to, callerOf(call), call.method, replyOf(reply), request));
        break;
      }
      case "answered":
        recorder.deliver(this.#replies.get(fact.call) ?? -1);
        if (changed !== null) this.#step(changed);
        break;
      case "lost":
        recorder.drop(this.#replies.get(fact.call) ?? this.#requests.get(fact.call) ?? -1, fact.why);
        break;
      case "started":
        this.#applied[fact.server] = 0;
        recorder.start(fact.server, { term: 0, votedFor: null, snapshot: null, entries: [] });
        break;
      case "crashed":
        recorder.crash(fact.server, "the test stops it");
        break;
      case "sides":
        this.#partition(fact.sides);
        break;
      case "applied": {
        const { server, msg } = fact;
        this.#apply(server, msg.index, msg.term, msg.type === "snapshot" ? SNAPSHOT : msg.command);
        break;
      }
      case "advanced":
        this.#apply(fact.server, fact.index, 0, UNSEEN);
        break;
      case "invoked": {
        const { client, f, key, value } = fact;
        const argument = f === "get" ? undefined : value;
        const operation = recorder.invoke(clientActor(client), client, f as HistoryFunction, key, argument);
        this.#operations.set(fact, operation);
        break;
      }
      case "returned":
        recorder.return(this.#operations.get(fact.invoked)!, "ok", fact.value);
        break;
      default:
        // The other facts change at most a role, which has been recorded above.
        break;
    }
  }

  /** Records each partition as a fault of the servers that do not reach a majority. */
  #partition(sides: readonly number[]): void {
    const text = describeSides(sides);
    // Different side numbers can describe the same partition, so the texts are compared.
    if (text === this.#lastSides) return;
    this.#lastSides = text;
    if (this.#isPartitioned) this.recorder.faultEnds(this.#partitions, text);
    this.#isPartitioned = new Set(sides).size > 1;
    if (!this.#isPartitioned) return;
    const isInMinority = (server: number): boolean =>
      2 * sides.filter((side) => side === sides[server]).length <= sides.length;
    this.recorder.faultBegins(++this.#partitions, "partition", text, [...sides.keys()].filter(isInMinority));
  }

  #apply(server: number, index: number, term: number, command: unknown): void {
    this.#applied[server] = index;
    this.#step(server);
    this.recorder.apply(server, index, term, command);
  }

  /**
   * Records a server's state. Its commit index cannot be seen from outside, so the applied index stands in as a lower
   * bound.
   */
  #step(server: number): void {
    this.recorder.step(server, { ...this.#roles.of(server), commitIndex: this.#applied[server]!, durableIndex: 0 });
  }
}

function callerOf(call: ObservedCall): number {
  const { from, isClient } = pathOf(call);
  return isClient ? clientActor(from) : from;
}
