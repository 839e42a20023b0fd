import {
  describeAction,
  describeFault,
  type FaultKind,
  type ServerView,
  type ClusterEventOf,
  type ClusterObserver,
  type ClusterState,
} from "../sweep/index.js";

/** Something that a person who watches wants to read. */
export interface DemoEvent {
  readonly atMs: number;
  readonly kind: "fault" | "healed" | "election" | "note";
  readonly text: string;
}

export interface Election {
  readonly atMs: number;
  readonly server: number;
  readonly term: number;
}

/** One fault that struck. */
export interface ActiveFault {
  readonly kind: FaultKind;
  /** In words: "partition S0 S3 | S1 S2 S4". */
  readonly text: string;
  readonly fromMs: number;
  /** Null while it is on. */
  untilMs: number | null;
  /** Recovery counts from here: the beginning, or the moment there was a majority again. Infinity until then. */
  recoverableMs: number;
  /** From then to the answer to the first operation that began later. Null as long as there is none. */
  recoveryMs: number | null;
}

/** What a person writes goes to this key. */
export const MANUAL_FAULT_KEY = "you";

/** Width of the columns of the graph of operations. */
export const BUCKET_MS = 500;

/** Writes down what happens in a run, as it happens. */
export class EventLog implements ClusterObserver {
  readonly events: DemoEvent[] = [];
  readonly elections: Election[] = [];
  readonly activeFaults: ActiveFault[] = [];
  /** Answered operations, by name. */
  readonly done = new Map<string, number>();
  /** Answered operations, by BUCKET_MS of the time of the answer. */
  readonly buckets: number[] = [];
  /** Operations that were given up: nobody knows whether they happened, or they certainly did not. */
  unknown = 0;
  undone = 0;
  #cluster: ClusterState = { look: () => [] };
  /** By the number of the operation: when it began. */
  readonly #begun = new Map<number, number>();
  /** Operations that a person has asked for. */
  readonly #byHand = new Set<number>();
  /** A person has changed who reaches whom, or is about to. */
  #isTouched = false;
  /** By its number in the plan. */
  readonly #open = new Map<number, ActiveFault>();
  readonly #awake = new Set<number>();
  readonly #leads = new Map<number, number>();

  /** Operations without an answer so far. */
  get waiting(): number {
    return this.#begun.size;
  }

  get servers(): readonly ServerView[] {
    return this.#cluster.look();
  }

  begins(cluster: ClusterState): void {
    this.#cluster = cluster;
  }

  // ---- servers ------------------------------------------------------------------------------------------------------------

  started({ atMs, server, boot }: ClusterEventOf<"started">): void {
    if (boot > 1) this.#add(atMs, "healed", `S${server} is back`);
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

  failed({ atMs, server }: ClusterEventOf<"failed">): void {
    this.#add(atMs, "fault", `S${server} ends itself: its disk failed`);
  }

  stepped({ atMs, server, state }: ClusterEventOf<"stepped"> | ClusterEventOf<"paxosStepped">): void {
    const { role, term } = state;
    if (role !== "leader" || this.#leads.get(server) === term) return;
    this.#leads.set(server, term);
    this.elections.push({ atMs, server, term });
    this.#add(atMs, "election", `S${server} leads term ${term}`);
  }

  paxosStepped(event: ClusterEventOf<"paxosStepped">): void {
    this.stepped(event);
  }

  // ---- faults -------------------------------------------------------------------------------------------------------------

  faultBegan({ atMs, number, fault, servers }: ClusterEventOf<"faultBegan">): void {
    const text = describeFault(fault, servers);
    this.#add(atMs, "fault", text);
    const activeFault = { kind: fault.kind, text, fromMs: atMs, untilMs: null, recoverableMs: atMs, recoveryMs: null };
    this.activeFaults.push(activeFault);
    this.#open.set(number, activeFault);
    this.#checkLoss();
  }

  faultEnded({ atMs, number, fault }: ClusterEventOf<"faultEnded">): void {
    const activeFault = this.#open.get(number) as ActiveFault;
    this.#open.delete(number);
    activeFault.untilMs = atMs;
    // Servers that start again say so themselves; an operator's command is over at once.
    if (!/crash|hook/.test(fault.kind) && activeFault.fromMs < atMs)
      this.#add(atMs, "healed", `over: ${activeFault.text}`);
    this.#checkMajority(atMs);
  }

  intervened({ atMs, intervention: { action } }: ClusterEventOf<"intervened">): void {
    const kind = action.type === "crash" || action.type === "cut" ? "fault" : "healed";
    this.#add(atMs, action.type === "operation" ? "note" : kind, `you: ${describeAction(action)}`);
    this.#isTouched = true;
  }

  phase({ atMs, phase }: ClusterEventOf<"phase">): void {
    if (phase === "liveness") this.#add(atMs, "note", "no more faults: everything must recover");
  }

  #wakes(atMs: number, server: number): void {
    this.#awake.add(server);
    this.#checkMajority(atMs);
  }

  #checkMajority(atMs: number): void {
    const stalled = this.#unrecovered().filter(({ recoverableMs }) => recoverableMs === Infinity);
    if (stalled.length > 0 && this.#hasMajority()) for (const activeFault of stalled) activeFault.recoverableMs = atMs;
  }

  #checkLoss(): void {
    if (!this.#hasMajority()) for (const each of this.#unrecovered()) each.recoverableMs = Infinity;
  }

  #unrecovered(): ActiveFault[] {
    return this.activeFaults.filter(({ recoveryMs }) => recoveryMs === null);
  }

  /** Whether some server could lead: it is awake, and a majority hears it and is heard by it. */
  #hasMajority(): boolean {
    const { servers } = this;
    const awake = [...this.#awake];
    const reaches = (from: number, to: number): boolean => servers[from]?.reaches[to] === true;
    return awake.some((a) => awake.filter((b) => reaches(a, b) && reaches(b, a)).length * 2 > servers.length);
  }

  // ---- clients ------------------------------------------------------------------------------------------------------------

  invoked({ atMs, id, operation }: ClusterEventOf<"invoked">): void {
    this.#begun.set(id, atMs);
    if (operation?.key === MANUAL_FAULT_KEY && operation.kind !== "read") this.#byHand.add(id);
    if (!this.#isTouched) return;
    this.#isTouched = false;
    this.#checkMajority(atMs);
    this.#checkLoss();
  }

  returned({ atMs, id, end }: ClusterEventOf<"returned">): void {
    const begunMs = this.#begun.get(id) as number;
    this.#begun.delete(id);
    if (this.#byHand.delete(id))
      this.#add(atMs, "note", `your ${end.f} is answered after ${Math.ceil(atMs - begunMs)} ms`);
    if (end.type === "info") this.unknown++;
    if (end.type === "fail") this.undone++;
    if (end.type !== "ok") return;
    this.done.set(end.f, (this.done.get(end.f) ?? 0) + 1);
    const bucket = Math.floor(atMs / BUCKET_MS);
    while (this.buckets.length <= bucket) this.buckets.push(0);
    this.buckets[bucket]!++;
    for (const activeFault of this.#unrecovered()) {
      if (begunMs >= activeFault.recoverableMs) activeFault.recoveryMs = atMs - activeFault.recoverableMs;
    }
  }

  #add(atMs: number, kind: DemoEvent["kind"], text: string): void {
    this.events.push({ atMs, kind, text });
  }
}

/** The one of the latest term, where several believe that they lead. */
export function leaderOf(servers: readonly ServerView[]): ServerView["log"] {
  const leaders = servers.flatMap(({ log }) => (log?.role === "leader" ? [log] : []));
  return leaders.toSorted((a, b) => b.term - a.term)[0] ?? null;
}

/** Answered operations, all together. */
export function countDone({ done }: EventLog): number {
  return [...done.values()].reduce((sum, n) => sum + n, 0);
}
