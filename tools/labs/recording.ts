import { EntryType, makeEntry } from "../../consensus/index.js";
import { RemoteError, type ObservedCall } from "../../labrpc/internal.js";
import { decode, encode, getOrMake } from "../../runtime/index.js";
import { clientActor, describeData, RunRecorder, type HistoryFunction, type RunRecord } from "../../sim/internal.js";
import { pathOf, type Fact, type Journal } from "./journal.js";
import { Roles } from "./roles.js";

const LONGEST = 200;

/** Who reaches whom, in words: "S0 S1 | S2" is cut between the two. */
export function describeSides(sides: readonly number[]): string {
  const groups = new Map<number, string[]>();
  for (const [server, side] of sides.entries()) getOrMake(groups, side, () => []).push(`S${server}`);
  if (groups.size === 1) return "all servers reach each other";
  return `network cut: ${[...groups.values()].map((group) => group.join(" ")).join(" | ")}`;
}

/** The decoded reply; of a handler that failed, its error. */
export function replyOf(reply: Uint8Array | RemoteError): unknown {
  return reply instanceof RemoteError ? { error: reply.message } : decode(reply);
}

export interface Ending {
  readonly title: string;
  readonly seed: number;
  readonly replay: string;
  /** What went wrong, in one sentence. */
  readonly text: string;
}

/** The journal of a failed run as the inspector shows it. */
export function recordOf(journal: Journal, { title, seed, replay, text }: Ending): RunRecord {
  const clients = journal.facts.map((fact) =>
    "call" in fact && pathOf(fact.call).isClient ? pathOf(fact.call).from : -1,
  );
  const recording = new Recording(new Roles(journal), {
    title,
    seed,
    replay,
    servers: journal.servers.length,
    clients: clients.reduce((most, client) => Math.max(most, client), -1) + 1,
    describe: (command) => describeData(command, LONGEST),
  });
  for (const fact of journal.facts) recording.add(fact);
  recording.recorder.at(journal.now);
  recording.recorder.violation("failed", text);
  return recording.recorder.finish({ outcome: { ok: false, text } });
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
        const request = recorder.send(callerOf(call), pathOf(call).to, call.method, argsOf(call));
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
        recorder.note(null, describeSides(fact.sides));
        break;
      case "applied":
        this.#apply(fact);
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

  /** The log of a server, as far as it can be seen from outside, is what it has applied. */
  #apply({ server, msg }: Extract<Fact, { type: "applied" }>): void {
    this.#applied[server] = msg.index;
    const { index, term } = msg;
    if (msg.type === "snapshot") {
      this.#step(server, { snapshot: { index, term }, discardLog: true, firstIndex: 0, entries: [] });
      return;
    }
    const entry = makeEntry(term, EntryType.command, encode(msg.command));
    this.#step(server, { snapshot: null, discardLog: false, firstIndex: index, entries: [entry] });
    this.recorder.apply(server, index, term, msg.command);
  }

  #step(server: number, ...changes: NonNullable<Parameters<RunRecorder["step"]>[2]>): void {
    const applied = this.#applied[server]!;
    this.recorder.step(server, { ...this.#roles.of(server), commitIndex: applied, durableIndex: applied }, changes);
  }
}

function callerOf(call: ObservedCall): number {
  const { from, isClient } = pathOf(call);
  return isClient ? clientActor(from) : from;
}

/** A request holds method and arguments or the arguments alone. */
function argsOf(call: ObservedCall): unknown {
  return decode(call.request);
}
