import { KV_SERVICE, KVClerk, type Clerk } from "../kvraft/internal.js";
import type { ClientEnd } from "../labrpc/internal.js";
import { checkIsOptions, forkRandom, integer, InvalidArgumentError, listOf, mustBe } from "../runtime/index.js";
import {
  nonEmpty,
  oneOf,
  positive,
  someOf,
  timeOfDay,
  type Clock,
  type Random,
  type Runtime,
} from "../runtime/index.js";
import { clientActor, clientName, exitError, runningScopes, type NetObserver, type Process } from "../sim/internal.js";
import { CallObserver, type CallContext } from "./calls.js";
import { APP_FAULTS, Chaos, SERVER_FAULTS } from "./chaos.js";
import type { ChaosOptions, FaultKind, PartitionSide, SimulatedCluster } from "./contract.js";
import type { SimulatedMachine, SimulatedProgram, SpawnOptions } from "./contract.js";
import type { FaultLog } from "./fault-log.js";
import type { StoreHistory } from "./history.js";
import { AppMachine, MachineHandle, type Member, type Program } from "./machines.js";
import { Moments } from "./moments.js";
import type { Settings } from "./options.js";
import { describePartition, Partitions } from "./partitions.js";
import { Servers } from "./servers.js";

const ALL_FAULTS = [...SERVER_FAULTS, ...APP_FAULTS];
const LEADER_POLL_MS = 10;

const checkChaosOptions = someOf({ faults: listOf(oneOf(ALL_FAULTS), "kinds of faults") });
const checkSpawnOptions = someOf({ name: nonEmpty });

/** The parts of a run that its cluster reports to. */
export interface RunContext extends CallContext {
  readonly seed: number;
  readonly onlyFaults: ReadonlySet<number> | undefined;
  readonly history: StoreHistory;
  readonly log: FaultLog;
  readonly messages: NetObserver;
  /** The names of the programs and of the test's Clerks, by client number. */
  readonly clientNames: string[];
  readonly onBorrowedClerk: () => void;
  readonly onProgramError: (name: string, error: unknown) => void;
}

/** The implementation of `SimulatedCluster`. It refuses every argument with which a test would run without its fault. */
export class StoreCluster implements SimulatedCluster {
  readonly seed: number;
  readonly servers: readonly number[];
  readonly clock: Clock;
  readonly random: Random;
  readonly #context: RunContext;
  readonly #servers: Servers;
  readonly #handles: readonly MachineHandle[];
  readonly #programs: Program[] = [];
  /** Maps the machines and Clerks that the test holds to their members. */
  readonly #members = new WeakMap<object, Member>();
  readonly #moments = new Moments();
  readonly #partitions: Partitions;
  readonly #chaos: Chaos;
  readonly #observers = new Map<Member, CallObserver>();
  /** The numbers of unfinished calls of `chaos` and `leader`. */
  readonly #pending = { chaos: 0, leader: 0 };

  constructor(settings: Settings, context: RunContext) {
    const { runtime, recorder, messages, log, onlyFaults } = context;
    this.seed = context.seed;
    this.clock = runtime.clock;
    this.random = runtime.random;
    this.#context = context;
    const observer: NetObserver = {
      ...messages,
      sent: (message) => {
        messages.sent?.(message);
        return this.#moments.sent(message);
      },
    };
    this.#servers = new Servers(runtime, settings, observer, recorder);
    const { members } = this.#servers;
    this.servers = [...members.keys()];
    this.#handles = members.map((member) => {
      const handle = new MachineHandle(member, log);
      this.#members.set(handle, member);
      return handle;
    });
    this.#partitions = new Partitions(members);
    this.#chaos = new Chaos({
      clock: this.clock,
      random: this.random,
      servers: this.#servers,
      programs: this.#programs,
      partitions: this.#partitions,
      moments: this.#moments,
      log,
      onlyFaults,
    });
    // A body may destructure its cluster.
    for (const name of ["clerk", "spawn", "machine", "leader", "partition", "heal", "chaos"] as const) {
      Reflect.set(this, name, this[name].bind(this));
    }
  }

  get isInChaos(): boolean {
    return this.#pending.chaos > 0;
  }

  /** Describes what the test and its programs wait for. */
  waiting(): string[] {
    const lines = [...this.#observers].flatMap(([{ name }, { waiting }]) =>
      waiting.length === 0 ? [] : `${name} waits in ${waiting.join(", ")}`,
    );
    if (this.#pending.leader > 0) lines.unshift("the test waits for a leader with a majority");
    if (this.isInChaos) lines.unshift("chaos is still running");
    return lines;
  }

  clerk(...surplus: unknown[]): Clerk {
    if (surplus[0] !== undefined) {
      throw new InvalidArgumentError("cluster.clerk takes no arguments; pass options such as timeoutMs to each call");
    }
    const { runtime, clientNames } = this.#context;
    const client = clientNames.length;
    const member = this.#addClient(`clerk ${client}`);
    // A Clerk copies its runtime, which would lose the methods of the simulation's class.
    const own: Runtime = {
      clock: this.clock,
      random: forkRandom(this.random, member.name),
      timeOfDay: () => timeOfDay(runtime),
      describeWaiting: (reporter) => runtime.describeWaiting(reporter),
    };
    const calls = new CallObserver(this.#context, member.actor);
    calls.onCall = () => {
      if (runningScopes()?.current.clock !== this.clock) this.#context.onBorrowedClerk();
    };
    return this.#makeClerk(member, calls, this.#servers.cluster.clientEnds(client), own);
  }

  spawn<T>(main: (clerk: Clerk) => T, options: SpawnOptions = {}): SimulatedProgram<Awaited<T>> {
    if (typeof main !== "function") throw mustBe("the program of spawn", "a function: (clerk) => ...", main);
    checkIsOptions("spawn", options, ["name"]);
    const { runtime, clientNames, log, onProgramError } = this.#context;
    const client = clientNames.length;
    const member = this.#addClient(checkSpawnOptions(options, "").name ?? `program ${client}`);
    const calls = new CallObserver(this.#context, member.actor);
    let onResult: (value: Awaited<T>) => void;
    const result = new Promise<Awaited<T>>((resolve) => (onResult = resolve));
    const run = async (process: Process): Promise<void> => {
      program.earlyReads = 0;
      try {
        const value = await main(this.#makeClerk(program, calls, process.servers, process));
        if (machine.boot === process.boot) onResult(value);
      } catch (error) {
        if (machine.boot === process.boot) onProgramError(member.name, error);
      }
    };
    const servers = this.#handles.length;
    const context = { runtime, network: this.#servers.cluster.network, servers, name: clientName(client) };
    const machine: AppMachine = new AppMachine(servers + client, context, calls, {
      run: (process) => void run(process),
      onExit: (code) =>
        code === 0 ? onResult(undefined as Awaited<T>) : onProgramError(member.name, exitError("the program", code)),
    });
    const program: Program = { ...member, machine, calls, isKeptDown: false, earlyReads: 0 };
    const handle = Object.assign(new MachineHandle(program, log), { result });
    this.#members.set(handle, program);
    this.#programs.push(program);
    this.#partitions.addProgram(program);
    this.#moments.addProgram(program);
    machine.start();
    return handle;
  }

  machine(server: number): SimulatedMachine {
    refusePromise("machine", server);
    return this.#handles[integer(0, this.#handles.length - 1)(server, "a server's number")] as MachineHandle;
  }

  async leader(): Promise<number> {
    this.#pending.leader++;
    let leader = this.#servers.leader();
    while (leader === undefined) {
      await this.clock.sleep(LEADER_POLL_MS);
      leader = this.#servers.leader();
    }
    this.#pending.leader--;
    return leader.actor;
  }

  partition(first: PartitionSide, ...others: PartitionSide[]): () => void {
    const sides = [first, ...others].map((side) => this.#membersOf(side));
    const named = sides.flat();
    const repeated = named.find((member, i) => named.indexOf(member) !== i);
    if (repeated) throw new InvalidArgumentError(`the partition names ${repeated.name} twice; put it on one side`);
    if (others.length === 0 && [...this.#servers.members, ...this.#programs].every((each) => named.includes(each))) {
      throw new InvalidArgumentError("the partition cuts nothing, because all are on one side; leave some of them out");
    }
    const actors = named.map(({ actor }) => actor);
    const onHeal = this.#context.log.begin("partition", describePartition(sides), actors);
    return this.#partitions.begin({ sides, bindsPrograms: true, onHeal });
  }

  heal(...surplus: unknown[]): void {
    if (surplus[0] !== undefined) {
      throw new InvalidArgumentError(
        "heal takes no arguments; to heal one partition, call the function that it returned",
      );
    }
    this.#partitions.healAll();
  }

  async chaos(ms: number, options: ChaosOptions = {}): Promise<void> {
    positive()(ms, "the milliseconds of chaos");
    checkIsOptions("chaos", options, ["faults"]);
    const { faults = ALL_FAULTS } = checkChaosOptions(options, "");
    if (faults.length === 0) throw mustBe("faults", `a list with one or more of ${ALL_FAULTS.join(", ")}`, faults);
    this.#pending.chaos++;
    await this.#chaos.run(ms, faults);
    this.#pending.chaos--;
    // This is checked last, because a test may spawn its programs while the chaos runs.
    if (!faults.some((kind) => this.#hasTarget(kind))) {
      const remedy = "spawn a program, add servers, or choose other faults";
      throw new InvalidArgumentError(`chaos had nothing to hit with ${faults.join(", ")}; ${remedy}`, "faults");
    }
  }

  #hasTarget(kind: FaultKind): boolean {
    if (APP_FAULTS.includes(kind)) return this.#programs.length > 0;
    return kind !== "partition" || this.#handles.length > 1;
  }

  #addClient(name: string): Member {
    const client = this.#context.clientNames.push(name) - 1;
    return { name, actor: clientActor(client), host: this.#servers.cluster.client(client) };
  }

  #makeClerk(member: Member, calls: CallObserver, servers: readonly ClientEnd[], runtime: Runtime): Clerk {
    const clerk = new KVClerk({ name: KV_SERVICE, servers, runtime });
    this.#context.history.attach(KVClerk.clientOf(clerk));
    calls.attach(clerk);
    this.#observers.set(member, calls);
    this.#members.set(clerk, member);
    return clerk;
  }

  #membersOf(side: unknown): Member[] {
    refusePromise("partition", side);
    if (!Array.isArray(side) || side.length === 0) {
      throw mustBe("a side of a partition", "a non-empty list of server numbers, programs and Clerks", side);
    }
    return side.map((each: unknown) => {
      refusePromise("partition", each);
      const member = this.#members.get(typeof each === "number" ? this.machine(each) : (each as object));
      if (member !== undefined) return member;
      throw mustBe("each member of a side", "a server's number, or a program or Clerk of this cluster", each);
    });
  }
}

function refusePromise(call: string, value: unknown): void {
  if (!(value instanceof Promise)) return;
  throw new InvalidArgumentError(`${call} was given a promise; await it first, as in \`await cluster.leader()\``);
}
