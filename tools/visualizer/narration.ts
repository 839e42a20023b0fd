// Turns a run that was recorded for the visualizer into a text account of each client's calls, for the terminal.

import { clientActor, EventKind, MESSAGE_KINDS, type RunRecord, type StoreChange } from "../../sim/internal.js";
import { eventText, operationGist } from "./page/event-text.js";
import { actorName } from "./page/format.js";
import { messageGist } from "./page/message-text.js";
import { Run, type Message, type Operation } from "./page/run.js";
import { States, type ServerState } from "./page/state.js";

/** One step on the way of a client's call, in words. */
export interface CallStep {
  /** The sequence number of the step's event in the simulation. */
  readonly seq: number;
  readonly text: string;
  /** Whether the step is the loss of a message. */
  readonly isLoss: boolean;
}

/** Describes the calls of the first `clients` clients: each attempt, its commit, its reply or loss, and the result. */
export function narrateCalls(record: RunRecord, clients: number): CallStep[] {
  const run = new Run(record);
  const narrator = new Narrator(run, clients);
  const steps: CallStep[] = [];
  for (let event = 0; event < run.length; event++) {
    const text = narrator.describe(event);
    if (text !== null) steps.push({ seq: run.seq[event] as number, text, isLoss: run.kind[event] === EventKind.drop });
  }
  return steps;
}

class Narrator {
  readonly #run: Run;
  readonly #states: States;
  readonly #clients: ReadonlySet<number>;
  /** The committed requests. Each text includes the session and the sequence number. */
  readonly #committed = new Set<string>();
  #committedIndex = 0;
  /** The calls in flight, in the order in which they began. */
  readonly #calls = new Set<Operation>();

  constructor(run: Run, clients: number) {
    this.#run = run;
    this.#states = new States(run);
    this.#clients = new Set(Array.from({ length: clients }, (_, client) => clientActor(client)));
  }

  /** Returns the words for an event, or null if it is no step of a call. Events must be passed in order. */
  describe(event: number): string | null {
    const run = this.#run;
    if (run.kind[event] === EventKind.apply) return this.#commit(event);
    const message = run.messageOf(event);
    if (message !== null) return this.#message(event, message);
    const operation = run.operationOf(event);
    if (operation === null) return null;
    if (event === operation.invoked) this.#calls.add(operation);
    if (event === operation.returned) this.#calls.delete(operation);
    if (this.#clients.has(operation.client)) return eventText(run, event).replace("  ", " ");
    return event === operation.returned ? `check: ${operationGist(operation)}` : null;
  }

  #message(event: number, message: Message): string | null {
    if (!this.#clients.has(message.from) && !this.#clients.has(message.to)) return null;
    // A waiting Clerk probes the servers with these. They are no attempts of a call.
    if (MESSAGE_KINDS[message.kind]?.startsWith("EndSession")) return null;
    const run = this.#run;
    const gist = this.#nameGets(message.from, messageGist(run, message))
      .replace(/^\w+ reply/, "reply")
      .replace(/^Register$/, "open a session");
    const text = `  ${actorName(message.from)} → ${actorName(message.to)}  ${gist}`;
    if (run.kind[event] === EventKind.drop) return `${text}  LOST`;
    // A message that a cut link drops at once needs only the line of its loss.
    const isLostAtOnce = message.isLost && run.endAt(message.ends[0]) === run.timeAt(event);
    return run.kind[event] === EventKind.send && !isLostAtOnce ? text : null;
  }

  /** A get and a read are the same query on the wire, so this names each query after the sender's call. */
  #nameGets(sender: number, gist: string): string {
    const reads = [...this.#calls].filter(
      ({ client, name }) => client === sender && (name === "get" || name === "read"),
    );
    const named = gist.split("; ").map((query) => {
      const index = reads.findIndex(({ key }) => query === `read ${key}`);
      const [call] = index < 0 ? [] : reads.splice(index, 1);
      return call === undefined ? query : `${call.name} ${call.key}`;
    });
    return named.join("; ");
  }

  /** Describes a client's write when the first server applies it. */
  #commit(event: number): string | null {
    const run = this.#run;
    // In an `apply` event, column `a` is the server and `b` the log index. Only a client's write names a session.
    const index = run.b[event] as number;
    const command = run.subjectOf(event);
    if (index <= this.#committedIndex || !command.includes(" · session ")) return null;
    this.#committedIndex = index;
    const isRepeated = this.#committed.has(command);
    this.#committed.add(command);
    const effect = this.#changes(event).join(", ") || (isRepeated ? "a duplicate, not applied again" : "no change");
    return `  ${actorName(run.a[event] as number)} commits ${command.replaceAll(/ · session [^;]*/g, "")}: ${effect}`;
  }

  #changes(event: number): string[] {
    const run = this.#run;
    const [, , ...changes] = run.data[event] as [term: number, command: number, ...StoreChange[]];
    const { store } = this.#states.at(event)[run.a[event] as number] as ServerState;
    return changes.map(([, key]) => {
      const stored = store.get(key);
      return `${run.text(key)} is ${stored === undefined ? "gone" : `"${stored.value}"`}`;
    });
  }
}
