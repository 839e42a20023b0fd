// Observes the demo's simulated cluster, and turns its events into the lines and figures that the user sees: faults,
// elections, throughput and recovery times. view.ts draws them, and summary.ts sums them up.
//
// There are two kinds of run:
// - A random run has generated faults. The log shows the calls of one chosen key/value client, the "followed Clerk".
//   The user can add faults and operations from the keyboard, which this file calls the user's "own".
// - A scripted run plays a file of timed events that the user has written. The log shows the calls of that script.

import { counted } from "../../runtime/index.js";
import { termNumber, type CallStep } from "../visualizer/index.js";
import {
  describeAction,
  describeChange,
  describeFault,
  type Fault,
  type FaultKind,
  type ServerView,
  type ClusterEvent,
  type ClusterEventOf,
  type ClusterObserver,
  type ClusterState,
} from "../sweep/index.js";
import { CLERK_KEY, FollowedClerk } from "./followed-clerk.js";

/** An event that the demo shows to the user. */
export interface DemoEvent {
  readonly atMs: number;
  readonly kind: "fault" | "healed" | "election" | "call" | "note";
  readonly text: string;
  /** The number of the followed Clerk's call, if the event is about one. */
  readonly call?: number;
}

export interface Election {
  readonly atMs: number;
  readonly server: number;
  /** Such as "term 3", or "ballot 3.1" under Paxos. */
  readonly term: string;
}

/** A fault that was injected, with the time that the cluster took to recover from it. */
export interface InjectedFault {
  readonly kind: FaultKind;
  /** The fault's description, such as "partition S0 S3 | S1 S2 S4". */
  readonly text: string;
  readonly fromMs: number;
  /** The time at which the fault ended, or null while it lasts. */
  untilMs: number | null;
  /**
   * The time from which recovery is measured: the start of the fault or, if it cost the majority, the majority's
   * return. It is Infinity while there is no majority.
   */
  recoverableMs: number;
  /** The time from `recoverableMs` until an operation that began after it succeeded, or null if none has yet. */
  recoveryMs: number | null;
}

/** A fault of the plan that has not ended. */
interface OpenFault {
  readonly injected: InjectedFault;
  /** The server that the fault targets, or null if it does not target a single one. */
  readonly server: number | null;
  /**
   * How often that server has stopped on a disk error meanwhile. A faulty disk can stop it after every restart, so the
   * log shows only the first stop, and the total when the fault ends.
   */
  diskStops: number;
}

/** The key in the store to which the user writes by pressing "w". */
export const USER_KEY = "you";

/** The time that one column of the throughput graph covers. */
export const BUCKET_MS = 500;

/** Rounding can make a timer fire this much before its deadline. */
const TIMER_SLACK_MS = 1;

/**
 * Collects the events and statistics of a run while it executes. For each event, the simulator calls `any`, and the
 * method that is named after the event's type, such as `started`.
 */
export class EventLog implements ClusterObserver {
  readonly events: DemoEvent[] = [];
  readonly elections: Election[] = [];
  /** All faults so far, including those that have ended. */
  readonly faults: InjectedFault[] = [];
  /** The number of successful operations. */
  answered = 0;
  /** The number of operations that succeeded in each interval of `BUCKET_MS`. */
  readonly buckets: number[] = [];
  /** The number of operations that reached the timeout which their client had set. */
  timedOut = 0;
  /** The number of operations that ended with another error, such as a full disk. */
  failures = 0;
  /** The running cluster, whose `look` returns the servers' present state. It has no servers until `begins`. */
  #cluster: ClusterState = { look: () => [] };
  /** The start time and the deadline of each operation in flight, by its id. */
  readonly #begun = new Map<number, { readonly begunMs: number; readonly deadlineMs: number }>();
  /** The ids of the user's own operations that are in flight. */
  readonly #ownOperations = new Set<number>();
  /** The user's own faults that have not ended: crashes by server, and partitions. */
  readonly #ownCrashes = new Map<number, InjectedFault>();
  readonly #ownPartitions: InjectedFault[] = [];
  /** The faults that have not ended, by their number in the plan. */
  readonly #open = new Map<number, OpenFault>();
  /** The servers that are neither crashed nor paused. */
  readonly #awake = new Set<number>();
  /** The last term in which each server was seen to lead. */
  readonly #leads = new Map<number, number>();
  /** The Clerk whose calls are shown, unless the run follows a script. It must be an observer of the run too. */
  clerk: FollowedClerk | undefined;
  /** Whether the run follows the user's script. */
  readonly isScripted: boolean;
  /** The steps of the script's calls that are still to come, the next one last. */
  readonly #scriptSteps: CallStep[];

  /** If the run follows a script, `steps` are the steps of its calls. Each becomes an event when the run reaches it. */
  constructor(steps?: readonly CallStep[]) {
    this.isScripted = steps !== undefined;
    this.#scriptSteps = steps?.toReversed() ?? [];
  }

  /** Shows the calls of the client with this number. */
  follow(client: number): void {
    this.clerk = new FollowedClerk(client, (atMs, text, call) => this.events.push({ atMs, kind: "call", text, call }));
  }

  /** The number of operations in flight. */
  get waiting(): number {
    return this.#begun.size;
  }

  /** The present state of each server, with its value of the key that the followed Clerk uses. */
  get servers(): readonly ServerView[] {
    return this.#cluster.look(CLERK_KEY);
  }

  begins(cluster: ClusterState): void {
    this.#cluster = cluster;
  }

  /** Shows the steps of the script that the run has reached. `seq` numbers the run's events. */
  any({ atMs, seq }: ClusterEvent): void {
    while ((this.#scriptSteps.at(-1)?.seq ?? Infinity) <= seq) {
      const { isLoss, text } = this.#scriptSteps.pop() as CallStep;
      this.#add(atMs, isLoss ? "fault" : "note", text);
    }
  }

  // ---- servers ------------------------------------------------------------------------------------------------------

  started({ atMs, server, boot }: ClusterEventOf<"started">): void {
    const isRestart = boot > 1;
    const diskStops = this.#faultOn(server)?.diskStops ?? 0;
    if (isRestart && diskStops === 0) this.#add(atMs, "healed", `S${server} is back`);

    const crash = this.#ownCrashes.get(server);
    if (crash !== undefined) crash.untilMs = atMs;
    this.#ownCrashes.delete(server);
    this.#wakes(atMs, server);
  }

  resumed({ atMs, server }: ClusterEventOf<"resumed">): void {
    this.#wakes(atMs, server);
  }

  crashed({ server }: ClusterEventOf<"crashed">): void {
    this.#awake.delete(server);
    this.#leads.delete(server);
  }

  paused({ server }: ClusterEventOf<"paused">): void {
    this.#awake.delete(server);
  }

  /** A server has stopped itself because of a disk error. */
  failed({ atMs, server }: ClusterEventOf<"failed">): void {
    const fault = this.#faultOn(server);
    if (fault !== undefined) {
      fault.diskStops++;
      if (fault.diskStops > 1) return;
    }
    this.#add(atMs, "fault", `S${server} stops on a disk error, and is restarted until its disk works`);
  }

  #faultOn(server: number): OpenFault | undefined {
    return [...this.#open.values()].find((fault) => fault.server === server);
  }

  stepped({ type, atMs, server, state }: ClusterEventOf<"stepped"> | ClusterEventOf<"paxosStepped">): void {
    const { role, term } = state;
    if (role !== "leader" || this.#leads.get(server) === term) return;
    this.#leads.set(server, term);
    const name = type === "paxosStepped" ? `ballot ${termNumber(term)}` : `term ${term}`;
    this.elections.push({ atMs, server, term: name });
    this.#add(atMs, "election", `S${server} leads ${name}`);
  }

  paxosStepped(event: ClusterEventOf<"paxosStepped">): void {
    this.stepped(event);
  }

  changeRequested({ atMs, change }: ClusterEventOf<"changeRequested">): void {
    this.#add(atMs, "note", `operator: ${describeChange(change)}`);
  }

  // ---- faults -------------------------------------------------------------------------------------------------------

  faultBegan({ atMs, number, fault, servers }: ClusterEventOf<"faultBegan">): void {
    const text = this.isScripted && fault.kind === "partition" ? describeSides(fault) : describeFault(fault, servers);
    this.#add(atMs, "fault", text);
    const injected = this.#beginFault(atMs, fault.kind, text);
    const server = "server" in fault ? fault.server : null;
    this.#open.set(number, { injected, server, diskStops: 0 });
  }

  faultEnded({ atMs, number, fault }: ClusterEventOf<"faultEnded">): void {
    const { injected, server, diskStops } = this.#open.get(number) as OpenFault;
    this.#open.delete(number);
    injected.untilMs = atMs;

    // A crash ends with a restart, which has its own event. A "hook" fault is a crash at a chosen point in the code.
    const isCrash = /crash|hook/.test(fault.kind);
    // An operator's command takes no time, so it has no end to show.
    const hasLasted = injected.fromMs < atMs;
    if (!isCrash && hasLasted) {
      const stopCount = diskStops > 0 ? `; S${server} stopped ${counted(diskStops, "time")}` : "";
      this.#add(atMs, "healed", `over: ${injected.text}${stopCount}`);
    }
    this.#startRecoveryClocks(atMs);
  }

  intervened({ atMs, intervention: { action } }: ClusterEventOf<"intervened">): void {
    if (this.isScripted) return;
    this.#add(atMs, kindOfAction(action), `you: ${describeAction(action)}`);
    if (action.type === "crash" && !this.#ownCrashes.has(action.server)) {
      this.#ownCrashes.set(action.server, this.#beginFault(atMs, "crash", `your crash of S${action.server}`));
    } else if (action.type === "cut") {
      // The only cut on the keyboard isolates the leader, and its first link starts there.
      const [leader] = action.links[0] ?? [];
      this.#ownPartitions.push(this.#beginFault(atMs, "cut", `your cut of S${leader}'s links`));
    } else if (action.type === "heal") {
      this.#endOwnPartitions(atMs);
    }
  }

  /** The simulator ends a run with the phase "liveness", in which it injects no faults and expects progress. */
  phase({ atMs, phase }: ClusterEventOf<"phase">): void {
    if (phase !== "liveness") return;
    this.#add(atMs, "note", "no more faults: everything must recover");
    this.#endOwnPartitions(atMs);
    // The run now heals every link and restarts every server.
    for (const fault of this.#unrecovered()) fault.recoverableMs = Math.min(fault.recoverableMs, atMs);
  }

  #beginFault(atMs: number, kind: FaultKind, text: string): InjectedFault {
    const fault = { kind, text, fromMs: atMs, untilMs: null, recoverableMs: atMs, recoveryMs: null };
    this.faults.push(fault);
    this.#suspendRecoveryClocks();
    return fault;
  }

  #endOwnPartitions(atMs: number): void {
    for (const partition of this.#ownPartitions.splice(0)) partition.untilMs = atMs;
    this.#startRecoveryClocks(atMs);
  }

  #wakes(atMs: number, server: number): void {
    this.#awake.add(server);
    this.#startRecoveryClocks(atMs);
  }

  /** If a majority is back, measures the recovery from now on for the faults that were waiting for one. */
  #startRecoveryClocks(atMs: number): void {
    const stalled = this.#unrecovered().filter(({ recoverableMs }) => recoverableMs === Infinity);
    if (stalled.length === 0 || !this.#hasMajority()) return;
    for (const fault of stalled) fault.recoverableMs = atMs;
  }

  /** If there is no majority, measures no recovery until one is back. */
  #suspendRecoveryClocks(): void {
    if (this.#hasMajority()) return;
    for (const fault of this.#unrecovered()) fault.recoverableMs = Infinity;
  }

  #unrecovered(): InjectedFault[] {
    return this.faults.filter(({ recoveryMs }) => recoveryMs === null);
  }

  /** Whether some server could lead: it is running, and has links in both directions to a running majority. */
  #hasMajority(): boolean {
    const { servers } = this;
    const awake = [...this.#awake];
    const reaches = (from: number, to: number): boolean => servers[from]?.reaches[to] === true;
    return awake.some((a) => awake.filter((b) => reaches(a, b) && reaches(b, a)).length * 2 > servers.length);
  }

  // ---- clients ------------------------------------------------------------------------------------------------------

  invoked({ atMs, id, operation }: ClusterEventOf<"invoked">): void {
    // A timeout of 0 means none.
    this.#begun.set(id, { begunMs: atMs, deadlineMs: atMs + (operation?.timeoutMs || Infinity) });
    if (!this.isScripted && operation?.key === USER_KEY && operation.kind !== "read") {
      this.#ownOperations.add(id);
    }
  }

  returned({ atMs, id, end }: ClusterEventOf<"returned">): void {
    const { begunMs, deadlineMs } = this.#begun.get(id)!;
    this.#begun.delete(id);
    const isOwn = this.#ownOperations.delete(id);
    if (isOwn) {
      const { f: operationName } = end;
      this.#add(atMs, "note", `your ${operationName} is answered after ${Math.ceil(atMs - begunMs)} ms`);
    }

    if (end.type !== "ok") {
      if (atMs >= deadlineMs - TIMER_SLACK_MS) {
        this.timedOut++;
      } else {
        this.failures++;
      }
      return;
    }

    this.answered++;
    const bucket = Math.floor(atMs / BUCKET_MS);
    while (this.buckets.length <= bucket) this.buckets.push(0);
    this.buckets[bucket]!++;

    for (const injected of this.#unrecovered()) {
      if (begunMs >= injected.recoverableMs) injected.recoveryMs = atMs - injected.recoverableMs;
    }
  }

  #add(atMs: number, kind: DemoEvent["kind"], text: string): void {
    // If the Clerk has a call in flight, the line for its start must come before this event.
    this.clerk?.announce();
    this.events.push({ atMs, kind, text });
  }
}

function kindOfAction({ type }: ClusterEventOf<"intervened">["intervention"]["action"]): DemoEvent["kind"] {
  if (type === "operation") return "note";
  return type === "crash" || type === "cut" ? "fault" : "healed";
}

/** Describes a partition with the clients on each side. */
function describeSides({ groups, clients: sideOfClient }: Extract<Fault, { kind: "partition" }>): string {
  const sides = groups.map((group, side) => {
    const clients = [...sideOfClient.keys()].filter((client) => sideOfClient[client] === side);
    return [...group.map((server) => `S${server}`), ...clients.map((client) => `c${client}`)].join(" ");
  });
  return `partition ${sides.join(" | ")}`;
}
