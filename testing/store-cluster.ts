// The `cluster` object that `simulateStore` passes to a test. It ties together the store's servers, the programs under
// test, the partitions and the fault injector. contract.ts documents its methods.
//
// A program is code under test on a simulated machine of its own. It is either a function (`cluster.spawn`) or a
// service: a whole Node program, given by its entry file (`cluster.run`). A boot is one start of a program.
//
// The test and all programs share one real process. To tell whose code is running, the simulator keeps a scope for each
// boot and one for the test's body. Each scope has its own clock object, so the current clock identifies the caller.

import { KV_SERVICE, makeCore, type Clerk } from "../kvraft/internal.js";
import type { ClientEnd } from "../labrpc/internal.js";
import { checkIsOptions, forkRandom, integer, InvalidArgumentError, listOf } from "../runtime/index.js";
import { mustBe, nonEmpty, oneOf, positive, optionalFields, timeOfDay, withDeadline } from "../runtime/index.js";
import type { CallOptions, Clock, Random, Runtime, Sockets } from "../runtime/index.js";
import { actorOf, clientActor, clientName, exitError, runningScopes, socketsOf } from "../sim/internal.js";
import type { Cluster, NetObserver, Process, Scopes } from "../sim/internal.js";
import { CallObserver, type CallContext } from "./calls.js";
import { APP_FAULTS, canHit, Chaos, SERVER_FAULTS } from "./chaos.js";
import type { ChaosOptions, FaultKind, PartitionSide, RunOptions, SimulatedCluster } from "./contract.js";
import type { SimulatedMachine, SimulatedProgram, SimulatedService, SpawnOptions } from "./contract.js";
import type { FaultLog } from "./fault-log.js";
import type { StoreHistory } from "./history.js";
import { AppMachine, MachineHandle, type Member, type Program, type ProgramMain } from "./machines.js";
import { Moments } from "./moments.js";
import type { Journal, Place } from "./network/index.js";
import type { Settings } from "./options.js";
import type { Output } from "./output.js";
import { describePartition, Partitions } from "./partitions.js";
import type { Sent } from "./sent.js";
import { Servers } from "./servers.js";
import { ServiceHost } from "./service-host.js";
import { specOf } from "./service-options.js";
import { Service, ServiceHandle, type ServiceContext } from "./service.js";
import { TcpRecorder } from "./tcp-recorder.js";

const ALL_FAULTS = [...SERVER_FAULTS, ...APP_FAULTS];
const LEADER_POLL_MS = 10;

const checkChaosOptions = optionalFields({ faults: listOf(oneOf(ALL_FAULTS), "kinds of faults") });
const checkSpawnOptions = optionalFields({ name: nonEmpty });

/** The parts of a run that its cluster reports to. */
export interface RunContext extends CallContext {
  readonly seed: number;
  readonly onlyFaults: ReadonlySet<number> | undefined;
  readonly history: StoreHistory;
  readonly log: FaultLog;
  readonly messages: NetObserver;
  readonly output: Output;
  /** The results that no seed controls, such as generated keys. A repeated run reuses them. */
  readonly journal: Journal;
  /** Collects what services send or print, so that two runs of a seed can be compared. */
  readonly sent: Sent;
  /** The names of the programs and of the test's Clerks, by client number. */
  readonly clientNames: string[];
  /** Called with the TCP data that a program of `spawn` sends, so that two runs of a seed can be compared. */
  readonly onSpawnSends: (data: Uint8Array | string) => void;
  readonly warn: ServiceContext["warn"];
  readonly onProgramError: (name: string, error: unknown) => void;
}

const BORROWED_CLERK =
  "a program has called a Clerk of cluster.clerk(), which escapes its crashes and pauses; use the Clerk that spawn passes to it";

/**
 * The implementation of `SimulatedCluster`. It throws for an argument that it would otherwise ignore, so that a test
 * cannot pass without the fault that it asked for.
 */
export class StoreCluster implements SimulatedCluster {
  readonly seed: number;
  readonly servers: readonly number[];
  readonly clock: Clock;
  readonly random: Random;
  readonly #context: RunContext;
  readonly #servers: Servers;
  /** The simulator's hosts and network, on which the servers and all clients run. */
  readonly #topology: Cluster;
  readonly #serverHandles: readonly MachineHandle[];
  readonly #programs: Program[] = [];
  /**
   * Maps the machines and Clerks that the test holds to their members. A member is a server, a program or a Clerk of
   * the test, with its name, its simulated host, and its number in the recording (`actor`).
   */
  readonly #members = new WeakMap<object, Member>();
  /** Watches for the moments at which `chaos` prefers to hit a program, such as between a commit and its reply. */
  readonly #moments = new Moments();
  readonly #partitions: Partitions;
  readonly #chaos: Chaos;
  readonly #observers = new Map<Member, CallObserver>();
  /** The numbers of unfinished calls of `chaos` and `leader`. */
  readonly #pending = { chaos: 0, leader: 0 };
  /** What the test is waiting for in a service's `exited` or `listening`, such as "the exit of web". */
  readonly #testWaits = new Set<{ readonly what: string }>();
  /** The scopes of this run. `current` is the scope of the calling code. */
  readonly #scopes = runningScopes() as Scopes;
  readonly #bootsByClock = new WeakMap<Clock, { program: Program; sockets: Sockets }>();
  readonly #services: Service[] = [];
  #serviceHost: ServiceHost | undefined;
  readonly #restoreConsole: (() => void) | undefined;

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
        // The result may tell the network to drop the message, if a fault has waited for this reply.
        return this.#moments.sent(message);
      },
    };
    this.#servers = new Servers(runtime, settings, observer, recorder);
    this.#topology = this.#servers.cluster;
    const { members } = this.#servers;
    this.servers = [...members.keys()];
    this.#serverHandles = members.map((member) => {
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

    // Only a recorded run copies what each program prints, for the report of its failure.
    const callingProgram = (): Member | undefined => this.#bootsByClock.get(this.#scopes.current.clock)?.program;
    this.#restoreConsole = recorder && context.output.copyConsole(callingProgram);

    // Bind the methods, because a test may destructure its cluster.
    for (const name of ["clerk", "spawn", "run", "machine", "leader", "partition", "heal", "chaos"] as const) {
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
    for (const { what } of this.#testWaits) lines.unshift(`the test waits for ${what}`);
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

    // This is a plain object, because `#makeClerk` spreads it, and a spread would lose the methods of a class instance.
    const clerkRuntime: Runtime = {
      clock: this.clock,
      random: forkRandom(this.random, member.name),
      timeOfDay: () => timeOfDay(runtime),
      describeWaiting: (reporter) => runtime.describeWaiting(reporter),
    };
    const calls = new CallObserver(this.#context, member.actor);
    calls.onCall = () => {
      const isCalledOutsideTestBody = runningScopes()?.current.clock !== this.clock;
      if (isCalledOutsideTestBody) this.#context.warn(BORROWED_CLERK);
    };
    return this.#makeClerk(member, calls, this.#topology.clientEnds(client), clerkRuntime);
  }

  spawn<T>(main: (clerk: Clerk) => T, options: SpawnOptions = {}): SimulatedProgram<Awaited<T>> {
    if (typeof main !== "function") throw mustBe("the program of spawn", "a function: (clerk) => ...", main);
    checkIsOptions("spawn", options, ["name"]);
    const { clientNames, log, onProgramError } = this.#context;
    const name = checkSpawnOptions(options, "").name ?? `program ${clientNames.length}`;

    let onResult: (value: Awaited<T>) => void;
    const result = new Promise<Awaited<T>>((resolve) => (onResult = resolve));
    // The machine calls `run` at each boot, after `program` below has been created. If the boot numbers differ when
    // `main` finishes, the machine has crashed in the meantime, and the outcome does not count.
    const run = async (process: Process): Promise<void> => {
      try {
        const value = await main(this.#makeClerk(program, program.calls, process.servers, process));
        if (program.machine.boot === process.boot) onResult(value);
      } catch (error) {
        if (program.machine.boot === process.boot) onProgramError(name, error);
      }
    };
    const program = this.#addProgram(name, {
      run: (process) => void run(process),
      onExit: (code) =>
        code === 0 ? onResult(undefined as Awaited<T>) : onProgramError(name, exitError("the program", code)),
    });

    const handle = Object.assign(new MachineHandle(program, log), { result });
    this.#members.set(handle, program);
    program.machine.start();
    return handle;
  }

  run(file: string | URL, options: RunOptions = {}): SimulatedService {
    const { log, output, recorder, warn } = this.#context;
    const spec = specOf(file, options, `service${this.#services.length + 1}`);
    this.#serviceHost ??= this.#makeServiceHost();
    const serviceHost = this.#serviceHost;
    serviceHost.reserve(spec.name);

    // The `Program` is the machine that runs the `Service`, so it is created last. The callbacks use it only once the
    // machine has started.
    const context: ServiceContext = {
      clock: this.clock,
      log,
      output,
      recorder,
      warn,
      restarts: spec.restart,
      wait: (what, limits, promise) => this.#wait(what, limits, promise),
      endpoint: () => serviceHost.network.current(),
      boot: (process, serviceCallbacks) => {
        const makeClerk = (): Clerk => this.#makeClerk(program, program.calls, process.servers, process);
        const servers = (): ReturnType<Servers["statesSeenBy"]> => this.#servers.statesSeenBy(program.host);
        return serviceHost.boot(spec, { runtime: process, makeClerk, servers }, serviceCallbacks);
      },
    };
    const service: Service = new Service(() => program, context);
    const program = this.#addProgram(spec.name, service, spec.crashes);

    const handle = new ServiceHandle(program, service, context);
    this.#services.push(service);
    this.#members.set(handle, program);
    serviceHost.announce(program);
    program.machine.start();
    return handle;
  }

  /** Frees what the run holds. */
  close(): void {
    this.#restoreConsole?.();
    this.#context.output.flush();
    for (const service of this.#services) service.dispose();
    this.#serviceHost?.network.close();
  }

  machine(server: number): SimulatedMachine {
    refusePromise("machine", server);
    const checkServerNumber = integer(0, this.#serverHandles.length - 1);
    const index = checkServerNumber(server, "a server's number");
    return this.#serverHandles[index] as MachineHandle;
  }

  async leader(): Promise<number> {
    this.#pending.leader++;
    let leader = this.#servers.leader();
    while (leader === undefined) {
      await this.clock.sleep(LEADER_POLL_MS);
      leader = this.#servers.leader();
    }
    this.#pending.leader--;
    // A server's actor number is its server number.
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
    // All servers and programs that the sides leave out form one more side, the rest.
    return this.#partitions.begin({ sides, restIncludesPrograms: true, onHeal });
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
    if (APP_FAULTS.includes(kind)) return this.#programs.some((program) => canHit(kind, program));
    return kind !== "partition" || this.#serverHandles.length > 1;
  }

  #wait<T>(what: string, options: CallOptions, promise: Promise<T>): Promise<T> {
    const wait = { what };
    this.#testWaits.add(wait);
    // A wait changes nothing, so its timeout or abort must not say that an operation may have been applied.
    const limited = withDeadline(this.clock, `the wait for ${what}`, options, promise, (makeError) =>
      makeError(/* maybeApplied */ false),
    );
    return limited.finally(() => this.#testWaits.delete(wait));
  }

  #addProgram(name: string, main: ProgramMain, mayCrash = true): Program {
    const { runtime, clientNames, recorder } = this.#context;
    const client = clientNames.length;
    const member = this.#addClient(name);
    const calls = new CallObserver(this.#context, member.actor);

    // The programs' machines are numbered after the servers'.
    const serverCount = this.#serverHandles.length;
    const machineNumber = serverCount + client;
    const context = { runtime, network: this.#topology.network, servers: serverCount, name: clientName(client) };
    const machine = new AppMachine(machineNumber, context, calls, {
      run: (process) => {
        // `chaos` aims some faults at the first reads after each start, which `earlyReads` counts.
        program.earlyReads = 0;
        this.#bootsByClock.set(process.clock, { program, sockets: process.sockets });
        if (program.isService) recorder?.programEvent(member.actor, "start", "starts");
        main.run(process);
      },
      onExit: (code) => main.onExit(code),
      onEnd: () => main.onEnd?.(),
    });

    const isService = main instanceof Service;
    const program: Program = { ...member, machine, calls, isKeptDown: false, earlyReads: 0, isService, mayCrash };
    this.#programs.push(program);
    this.#observers.set(program, calls);
    this.#partitions.addProgram(program);
    this.#moments.addProgram(program);
    return program;
  }

  /**
   * Creates the `ServiceHost`, which boots all services and owns their TCP network. The test's body joins that network
   * as a client named "test". Like the test's Clerks, it is on no side of a partition.
   */
  #makeServiceHost(): ServiceHost {
    const test = this.#addClient("test");
    const testCalls = new CallObserver(this.#context, test.actor);
    this.#observers.set(test, testCalls);

    const serviceHost = new ServiceHost(this.#scopes, this.#context.journal, ({ clock }) => {
      const boot = this.#bootsByClock.get(clock);
      if (boot === undefined) return this.#placeOf(test, testCalls, socketsOf(test.host));
      return this.#placeOfProgram(boot.program, boot.sockets);
    });
    serviceHost.announce(test);
    return serviceHost;
  }

  /**
   * Returns the `Place` through which a member's sockets reach the network and report to this run. As it is, it serves
   * the test's own code, which is spared three things:
   *
   * - Its data is not compared between runs, because its libraries keep state, such as a pool of random bytes.
   * - Its requests do not attract faults.
   * - Its TCP data is not split at random, so it may take each read for a whole message.
   */
  #placeOf({ name, host, actor }: Member, calls: CallObserver, sockets: Sockets): Place {
    const { recorder, onProgramError } = this.#context;
    return {
      host,
      sockets,
      fail: (error) => onProgramError(name, error),
      beginRequest: (side, text) => calls.beginRequest(side, text),
      tapTo: (other) => recorder && new TcpRecorder(recorder, actor, actorOf(other)),
      note: () => {},
      onRequestData: () => {},
      chunking: undefined,
    };
  }

  /** Like `#placeOf`, but a program is spared none of the three. */
  #placeOfProgram(program: Program, sockets: Sockets): Place {
    const { sent, onSpawnSends } = this.#context;
    return {
      ...this.#placeOf(program, program.calls, sockets),
      note: program.isService ? (data) => sent.add(program.name, data) : onSpawnSends,
      onRequestData: () => this.#moments.requested(program),
      chunking: forkRandom(this.random, "chunking"),
    };
  }

  #addClient(name: string): Member {
    const client = this.#context.clientNames.push(name) - 1;
    return { name, actor: clientActor(client), host: this.#topology.client(client) };
  }

  #makeClerk(member: Member, calls: CallObserver, servers: readonly ClientEnd[], runtime: Runtime): Clerk {
    const core = makeCore({ name: KV_SERVICE, servers, runtime: { ...runtime, warn: this.#context.warn } });
    this.#context.history.attach(core.client);
    calls.attach(core);
    this.#observers.set(member, calls);
    this.#members.set(core.clerk, member);
    return core.clerk;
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
