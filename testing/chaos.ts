// The random fault injector (the nemesis) behind `cluster.chaos` in a `simulateStore` test.
//
// It plans two streams of faults, one for the servers and one for the programs under test. Each fault has a number and
// its own random source, so that leaving some out keeps the others as they were. Shrinking does that, to find the few
// faults that a failure needs. A fault of a program usually waits for a critical moment, such as while the program
// holds a lock (moments.ts), and lasts a little less or a little more than one of that program's TTLs or timeouts.

import { forkRandom, type Clock, type Random } from "../runtime/index.js";
import type { LinkConditions } from "../sim/internal.js";
import type { FaultKind } from "./contract.js";
import type { FaultLog } from "./fault-log.js";
import type { MachineMember, Program } from "./machines.js";
import { MOMENTS, type Moment, type Moments, type Trigger } from "./moments.js";
import { describePartition, type Partitions } from "./partitions.js";
import type { Servers } from "./servers.js";

export const SERVER_FAULTS: readonly FaultKind[] = ["partition", "loss", "crash", "pause"];
export const APP_FAULTS: readonly FaultKind[] = ["isolateApp", "crashApp", "pauseApp"];

type Range = readonly [min: number, max: number];

/**
 * The mean time between two faults is drawn anew for each call of `chaos`, because some bugs show only if faults are
 * rare, and others only if they are frequent.
 */
const STREAMS: readonly { readonly kinds: readonly FaultKind[]; readonly meanGapMs: Range }[] = [
  { kinds: SERVER_FAULTS, meanGapMs: [2000, 6000] },
  { kinds: APP_FAULTS, meanGapMs: [800, 3000] },
];
/** Even a short period of chaos gets about this many faults in each stream. */
const MIN_FAULTS = 3;
const SERVER_FAULT_MS: Range = [300, 4000];
const APP_FAULT_MS: Range = [100, 6000];
const LOSS_RATE: Range = [0.05, 0.4];
/** The length of a fault in relation to a TTL or timeout. */
const UNDER_DEADLINE: Range = [0.3, 0.9];
const OVER_DEADLINE: Range = [1.1, 2];
const UNDER_DEADLINE_CHANCE = 0.3;
/** Some faults ignore the known deadlines, because a program may have others, such as `AbortSignal.timeout`. */
const IGNORE_DEADLINES_CHANCE = 0.25;
/** The moments that a fault may wait for. Null is any moment. Repeated entries are more likely. */
const AIMS: readonly (Moment | null)[] = [
  "lock",
  "lock",
  "lock",
  "commit",
  "commit",
  "commit",
  "read",
  "startup",
  null,
];
const AIMS_WITH_REQUESTS: readonly (Moment | null)[] = [...AIMS, "request", "request", "request"];
/** If its moment has not come by then, a fault hits any program. */
const MAX_WAIT_MS = 3000;
/**
 * A program's next startup may be far off, because it takes a crash first. So a fault waits this share of the time
 * left.
 */
const STARTUP_WAIT_SHARE = 0.9;

export interface ChaosContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly servers: Servers;
  readonly programs: readonly Program[];
  readonly partitions: Partitions;
  readonly moments: Moments;
  readonly log: FaultLog;
  /** If present, only the faults with these numbers happen. */
  readonly onlyFaults: ReadonlySet<number> | undefined;
}

/** One call of `chaos`. */
interface Period {
  readonly endMs: number;
  /** The functions that undo its faults in effect. */
  readonly undos: Set<() => void>;
}

interface Fault {
  readonly number: number;
  readonly kind: FaultKind;
  readonly random: Random;
  readonly period: Period;
}

export class Chaos {
  readonly #context: ChaosContext;
  readonly #baseConditions: LinkConditions;
  readonly #lossRates = new Map<Fault, number>();
  #plannedFaults = 0;

  constructor(context: ChaosContext) {
    this.#context = context;
    this.#baseConditions = context.servers.cluster.network.conditions;
  }

  async run(ms: number, selected: readonly FaultKind[]): Promise<void> {
    const { clock, onlyFaults } = this.#context;
    const period: Period = { endMs: clock.now() + ms, undos: new Set() };
    for (const stream of STREAMS) {
      const random = forkRandom(this.#context.random, "chaos");
      const kinds = stream.kinds.filter((kind) => selected.includes(kind));
      if (kinds.length === 0) continue;

      const meanGapMs = Math.min(sample(random, stream.meanGapMs), ms / MIN_FAULTS);
      const firstAtMs = random.next() * meanGapMs;
      for (let atMs = firstAtMs; atMs < ms; atMs += sampleGap(random, meanGapMs)) {
        const number = ++this.#plannedFaults;
        const fault = { number, kind: pick(random, kinds), random: forkRandom(random, "fault"), period };
        if (onlyFaults?.has(number) === false) continue;
        clock.setTimeout(() => (APP_FAULTS.includes(fault.kind) ? this.#aim(fault) : this.#hitServers(fault)), atMs);
      }
    }

    await clock.sleep(ms);
    for (const undo of period.undos) undo();
  }

  #hitServers(fault: Fault): void {
    const { servers } = this.#context;
    const { kind, random } = fault;
    const durationMs = sample(random, SERVER_FAULT_MS);
    if (kind === "loss") return this.#undoAfter(fault, durationMs, this.#loseMessages(fault));

    // Half of the faults aim at the leader.
    const leader = servers.leader();
    const anyServer = pick(random, servers.members);
    const target = random.next() < 0.5 ? (leader ?? anyServer) : anyServer;
    if (kind !== "partition") {
      // The fault is a crash or a pause.
      return this.#crashOrPause(fault, target, target === leader ? " while it leads" : "", durationMs);
    }

    // A partition cuts off one side: the target and some others, at most half of the servers.
    const side = new Set([target]);
    const size = random.int(1, Math.max(1, Math.floor(servers.members.length / 2)));
    while (side.size < size) side.add(pick(random, servers.members));
    const description = describePartition(/* sides */ [[...side]]);
    const text = description + (leader && side.has(leader) ? ", with the leader" : "");
    if (side.size < servers.members.length) this.#cutOff(fault, [...side], text, durationMs);
  }

  /** Hits a program, now or at the next moment of the kind that the fault has drawn. */
  #aim(fault: Fault): void {
    const { clock, moments } = this.#context;
    const { kind, random, period } = fault;
    const moment = pick(random, this.#aims());
    if (moment === null) return this.#hitAnyProgram(fault);

    const holders = moment === "lock" ? this.#awakeTargets(kind).filter(({ calls }) => calls.holdsLock) : [];
    if (holders.length > 0) return this.#hitProgram(fault, pick(random, holders), moment);

    // Most moments lie between a request of the program and its reply. A fault that cuts the program off drops that
    // reply.
    const trigger: Trigger = {
      moment,
      dropsReply: kind === "isolateApp",
      skips: moment === "lock" ? 0 : sampleSkips(random),
      canHit: (program) => canHit(kind, program),
      // The timer lets the code that is running reach its next wait, and fires before the reply arrives.
      fire: (program) => clock.setTimeout(() => this.#hitProgram(fault, program, moment), 0),
    };
    moments.arm(trigger);

    const leftMs = period.endMs - clock.now();
    const waitMs = moment === "startup" ? leftMs * STARTUP_WAIT_SHARE : Math.min(MAX_WAIT_MS, leftMs / 2);
    clock.setTimeout(() => {
      if (moments.disarm(trigger)) this.#hitAnyProgram(fault);
    }, waitMs);
  }

  /**
   * Returns the moments to draw from. Programs that send requests to each other may hardly use the store, so a fault
   * would wait in vain for a lock or a commit. After the first such request, the list therefore has only the moments
   * that have occurred in this run.
   */
  #aims(): readonly (Moment | null)[] {
    const { moments } = this.#context;
    if (!moments.hasSeen("request")) return AIMS;
    return AIMS_WITH_REQUESTS.filter((moment) => moment === null || moments.hasSeen(moment));
  }

  #awakeTargets(kind: FaultKind): Program[] {
    return this.#context.programs.filter((each) => canHit(kind, each) && each.machine.isOn && !each.machine.isPaused);
  }

  #hitAnyProgram(fault: Fault): void {
    const programs = this.#awakeTargets(fault.kind);
    if (programs.length > 0) this.#hitProgram(fault, pick(fault.random, programs), null);
  }

  #hitProgram(fault: Fault, program: Program, moment: Moment | null): void {
    const leftMs = fault.period.endMs - this.#context.clock.now();
    if (leftMs <= 0) return;
    const durationMs = durationFor(fault.random, program, moment, leftMs);
    const when = moment === null ? "" : ` ${MOMENTS[moment]}`;
    if (fault.kind === "isolateApp") {
      this.#cutOff(fault, [program], `${program.name} is cut off${when}`, durationMs);
    } else {
      this.#crashOrPause(fault, program, when, durationMs);
    }
  }

  #cutOff(fault: Fault, side: readonly MachineMember[], text: string, durationMs: number): void {
    const onHeal = this.#log(fault, text, side);
    // The programs outside `side` still reach every server.
    const heal = this.#context.partitions.begin({ sides: [side], restIncludesPrograms: false, onHeal });
    this.#undoAfter(fault, durationMs, heal);
  }

  /** Crashes or pauses a machine, unless another fault has stopped it already. */
  #crashOrPause(fault: Fault, member: MachineMember, when: string, durationMs: number): void {
    const { machine, name } = member;
    if (!machine.isOn || machine.isPaused) return;
    const isCrash = fault.kind === "crash" || fault.kind === "crashApp";
    const logEnd = this.#log(fault, `${name} ${isCrash ? "crashes" : "is paused"}${when}`, [member]);
    if (isCrash) {
      machine.crash(/* power */ false);
    } else {
      machine.pause();
    }

    // `boot` changes with each crash, so it shows whether something else has crashed the machine in the meantime.
    const { boot } = machine;
    this.#undoAfter(fault, durationMs, () => {
      logEnd();
      if (machine.boot !== boot || member.isKeptDown) return;
      if (isCrash) {
        machine.start();
      } else {
        machine.resume();
      }
    });
  }

  /** Returns a function that ends the loss. */
  #loseMessages(fault: Fault): () => void {
    const rate = sample(fault.random, LOSS_RATE);
    const logEnd = this.#log(fault, `the network loses ${Math.round(100 * rate)}% of all messages`, []);
    const update = (): void => {
      const loss = Math.max(this.#baseConditions.loss, ...this.#lossRates.values());
      this.#context.servers.cluster.network.conditions = { ...this.#baseConditions, loss };
    };
    this.#lossRates.set(fault, rate);
    update();
    return () => {
      logEnd();
      this.#lossRates.delete(fault);
      update();
    };
  }

  #log({ kind, number }: Fault, text: string, members: readonly MachineMember[]): () => void {
    const actors = members.map(({ actor }) => actor);
    return this.#context.log.begin(kind, text, actors, number);
  }

  /** Calls `undo` once: after `durationMs`, or at the end of the period. */
  #undoAfter({ period }: Fault, durationMs: number, undo: () => void): void {
    const once = (): void => {
      if (period.undos.delete(once)) undo();
    };
    period.undos.add(once);
    this.#context.clock.setTimeout(once, durationMs);
  }
}

export function canHit(kind: FaultKind, program: Program): boolean {
  return kind !== "crashApp" || program.mayCrash;
}

/** Draws the length of a program's fault, usually around one of its deadlines (TTLs and timeouts). */
function durationFor(random: Random, { calls }: Program, moment: Moment | null, leftMs: number): number {
  const known = moment === "lock" ? [...calls.ttls] : [...calls.ttls, ...calls.timeouts];
  const deadlines = known.filter((ms) => ms < leftMs);
  const ignoresDeadlines = random.next() < IGNORE_DEADLINES_CHANCE;
  if (ignoresDeadlines || deadlines.length === 0) return sample(random, APP_FAULT_MS);

  const deadlineMs = pick(random, deadlines);
  const factorRange = random.next() < UNDER_DEADLINE_CHANCE ? UNDER_DEADLINE : OVER_DEADLINE;
  return deadlineMs * sample(random, factorRange);
}

/** Samples the time between two faults, uniformly from 0 to twice the mean. */
function sampleGap(random: Random, meanMs: number): number {
  return 2 * random.next() * meanMs;
}

/**
 * Samples how often a fault lets its moment pass: 0 to 3 times, and small numbers are more likely. Without skips, a
 * program that works in bursts would be hit only in the first call of each burst.
 */
function sampleSkips(random: Random): number {
  const occurrenceToHit = Math.floor(sample(random, [1, 5]));
  return occurrenceToHit - 1;
}

/** Samples the log-uniform distribution, in which every order of magnitude is equally likely. */
function sample(random: Random, [min, max]: Range): number {
  // `**` may differ in its last bit between versions of Node, and a seed must not.
  return Math.fround(min * (max / min) ** random.next());
}

function pick<T>(random: Random, items: readonly T[]): T {
  return items[random.int(0, items.length - 1)] as T;
}
