// A fleet is a simulated run in which an operator manages several clusters of whole nodes on a shared pool of machines.
// A `Service` is one node, a `Site` is one cluster, and a `Store` consists of one site, or of several if it is sharded.
//
// The operator works in steps, such as replacing a member or restoring a backup. This file has the state of the run,
// and the means by which the steps run commands, wait with a time limit, and report violations. run.ts starts it.

import { forkRandom, poll, type Clock, type Random } from "../../../runtime/index.js";
import { connect, type KvClient } from "../../../server/internal.js";
import { clientName, LinkNetwork, socketsOf, type Host, type SimRuntime } from "../../../sim/internal.js";
import { silentLogger, type Logger } from "../../../transport/index.js";
import { dnsDelayMs, INVARIANTS, type Invariant, type Violation } from "../index.js";
import { SECRET } from "../nodes/index.js";
import { Interruptions } from "./interruptions.js";
import { nameOf, textOf, type Service, type Site, type Store } from "./inventory.js";
import { FleetMachine } from "./machine.js";
import type { FleetPlan } from "./plan.js";
import { Pool } from "./pool.js";

/** Every awaited condition must hold within this time after the last fault has ended. */
const LIVENESS_MS = 45_000;
/**
 * On slow disks, `LIVENESS_MS` grows by the duration of this many disk syncs. The longest waits are for commands that
 * move several shards.
 */
const LIVENESS_EXTRA_SYNCS = 150;
/**
 * A command may fail for this long after a fault has ended or a node has stopped. That leaves time for an election, a
 * reconnection, and the refresh of a stale status.
 */
const AFTERMATH_MS = 8000;
/** On slow disks, `AFTERMATH_MS` grows by the duration of this many disk syncs. */
const AFTERMATH_EXTRA_SYNCS = 20;
const RECONNECT_MS = 3000;
/** The time of day at which a run begins. It makes revisions as large as in a real restore. */
const EPOCH_MS = Date.UTC(2030, 0, 1);
/** The polling interval of `until`. */
const POLL_MS = 50;
const RETRY_MS = 300;

/** The codes with which a command may fail during a fault. The operator repeats it then. */
const TRANSIENT_CODES = [
  ...["UNAVAILABLE", "TIMEOUT", "BUSY", "STOPPED", "CLOSED", "ABORTED", "NOT_LEADER"],
  ...["NODE_UNREACHABLE", "NO_MAJORITY", "NODE_TOO_SMALL", "BACKUP_INTERRUPTED"],
];

const DIVERGED = /this replica differs|the replicas differ|could not hash/;
const WRONG_CHECKSUM = /has arrived .* with a wrong checksum/;

export const codeOf = (error: unknown): string => String((error as { code?: unknown } | null)?.code);

interface ConnectOptions {
  readonly secret?: string;
  readonly host?: Host;
  readonly nodes?: string[];
  readonly connectTimeoutMs?: number;
}

/** The machines, network and stores of one run, and its first violation. */
export class Fleet {
  readonly plan: FleetPlan;
  readonly runtime: SimRuntime;
  readonly clock: Clock;
  readonly network: LinkNetwork;
  readonly pool: Pool;
  readonly interruptions: Interruptions;
  readonly stores: Store[] = [];
  /** The machine on which the operator runs commands. */
  readonly operatorHost: Host;
  violation: Violation | null = null;
  /** Resolves at the first violation, which ends the run. */
  readonly broken: Promise<void>;
  /** The number of calls of `note`, each of which is one line of the run's log. */
  events = 0;
  /** The time at which the last fault that has been scheduled ends. */
  calmAtMs = 0;
  /** The time at which the last failing DNS lookup ends. Like a stopped node, it explains failed commands. */
  lookupFailsAtMs = -Infinity;
  /** The extra time that each disk sync takes, once `slowDown` has been called. */
  slowSyncMs = 0;
  #stoppedAtMs = -Infinity;
  /**
   * When a node last found that its replica differs from the others. That explains a failed backup, because the node
   * stops sending data that it cannot trust.
   */
  #divergenceFoundAtMs = -Infinity;
  #break: () => void = () => {};
  #hosts = 0;
  #streams = 0;
  /** The nodes' secret, as the operator's commands use it. */
  secret: string = SECRET;
  readonly #onLine: ((line: string) => void) | undefined;

  /** `onLine` gets the operator's steps, the faults, and what nodes and clients log. */
  constructor(plan: FleetPlan, runtime: SimRuntime, onLine?: (line: string) => void) {
    this.plan = plan;
    this.runtime = runtime;
    this.clock = runtime.clock;
    this.#onLine = onLine;
    this.broken = new Promise((resolve) => (this.#break = resolve));
    this.network = new LinkNetwork(runtime, { conditions: plan.network });
    const random = forkRandom(runtime.random, "interruptions");
    this.interruptions = new Interruptions(this.clock, random, (text) => this.note(text));
    this.operatorHost = this.makeHost();

    const { engine, electionTimeout, maxRaftState, verifyInterval, machines: servers, disk } = plan;
    const context: ConstructorParameters<typeof FleetMachine>[1] = {
      runtime,
      network: this.network,
      servers,
      disk,
      settings: {
        engine,
        electionTimeout,
        // Without this limit on the log, `FleetMachine` makes the node take a snapshot every few writes instead.
        ...(plan.earlySnapshots !== true && { maxRaftState }),
        // Nodes with a small log also page it, and stream their snapshots.
        logMemoryBytes: maxRaftState / 4,
        ...(verifyInterval !== undefined && { verifyInterval }),
      },
      timeOfDay: plan.clocks === undefined ? undefined : this.timeOfDay,
      heapsMib: plan.heapsMib,
      loggerOf: (service) => this.#watchForDivergence(service, this.#loggerOf(nameOf(service))),
      note: (text) => this.note(text),
      fail: (rule, message) => this.fail(rule, message),
      onStop: () => (this.#stoppedAtMs = this.clock.now()),
    };
    this.pool = new Pool(Array.from({ length: servers }, (_, number) => new FleetMachine(number, context)));
  }

  readonly timeOfDay = (): number => EPOCH_MS + this.clock.now();

  /** A fault may hinder calls for this long after its end, until the nodes have reconnected. */
  get reconnectMs(): number {
    const { dns } = this.plan;
    return RECONNECT_MS + (dns === undefined ? 0 : dnsDelayMs(dns, 1));
  }

  get sites(): Site[] {
    return this.stores.flatMap(({ sites }) => sites);
  }

  /** Makes all disks slow for good. */
  slowDown(syncMs: number): void {
    this.note(`from now on, each sync takes ${syncMs} ms longer`);
    this.slowSyncMs = syncMs;
    for (const { timing } of this.pool.machines) timing.extraSyncMs = syncMs;
  }

  note(text: string): void {
    this.events++;
    this.#print(text);
  }

  /** Records a violation. The first one ends the run. */
  fail(rule: Invariant, message: string): void {
    if (this.violation !== null) return;
    this.note(`VIOLATION ${INVARIANTS[rule]}: ${message}`);
    this.violation = { rule: INVARIANTS[rule], message, atMs: this.clock.now(), seq: this.events };
    this.#break();
  }

  /** Like `fail`, for a caller that cannot go on. */
  abandon(rule: Invariant, message: string): Promise<never> {
    this.fail(rule, message);
    return new Promise(() => {});
  }

  /** Returns a new machine for a client. */
  makeHost(): Host {
    return this.network.host(clientName(this.#hosts++));
  }

  makeRandom(): Random {
    return forkRandom(this.runtime.random, `stream ${this.#streams++}`);
  }

  /** Returns a new client of a cluster. By default it is the operator's, and has the addresses of all members. */
  connect(site: Site, options: ConnectOptions = {}): KvClient {
    const { secret = this.secret, host = this.operatorHost, nodes = site.addresses, ...others } = options;
    const runtime = { clock: this.clock, random: this.makeRandom(), timeOfDay: this.timeOfDay };
    const logger = this.#loggerOf(`${host.name} of ${site.name}`);
    return connect({
      nodes,
      secret,
      runtime,
      sockets: socketsOf(host),
      ...others,
      ...(logger && { logger }),
    });
  }

  /**
   * Waits for `work`, and reports a violation if it takes too long after the faults. `describe` says what it waits for.
   */
  async within<T>(rule: Invariant, describe: () => string, work: Promise<T>): Promise<T> {
    const { clock } = this;
    const beganAtMs = clock.now();
    const check = (): void => {
      const limitMs = LIVENESS_MS + LIVENESS_EXTRA_SYNCS * this.slowSyncMs;
      const leftMs = Math.max(this.calmAtMs, beganAtMs) + limitMs - clock.now();
      if (leftMs > 0) {
        timer = clock.setTimeout(check, leftMs);
      } else {
        this.fail(rule, `${limitMs} ms after the last fault, ${describe()}`);
      }
    };
    let timer = clock.setTimeout(check, LIVENESS_MS);
    return work.finally(() => clock.clearTimeout(timer));
  }

  /** Waits until `problemOf` returns null. */
  async until(rule: Invariant, problemOf: () => string | null | Promise<string | null>): Promise<void> {
    let problem: string | null = "the first check has not ended";
    const solved = poll(this.clock, { intervalMs: POLL_MS }, async () => {
      problem = await problemOf();
      return problem === null;
    });
    await this.within(rule, () => String(problem), solved);
  }

  /**
   * Runs a command as the command line does, with a client of its own, and repeats it if a fault makes it fail. `act`
   * may report its progress, which explains a command that never ends. If `act` uses `signal`, the run may also
   * interrupt it midway.
   */
  async command<T>(
    site: Site,
    name: string,
    act: (client: KvClient, report: (progress: string) => void, signal: AbortSignal) => Promise<T>,
    secret = this.secret,
  ): Promise<T> {
    const what = `"${name}" on ${site.name}`;
    let state = "it has reported nothing";
    // `Interruptions` makes the attempts. It may abort `signal` after some calls of `onStep`, one for each report.
    const attempt = async (signal: AbortSignal, onStep: () => void): Promise<T> => {
      const client = this.connect(site, { secret, nodes: this.#addressesToTry(site) });
      const report = (progress: string): void => {
        state = progress;
        onStep();
      };
      try {
        return await act(client, report, signal);
      } finally {
        void client.close();
      }
    };

    const repeat = async (): Promise<T> => {
      for (;;) {
        const beganAtMs = this.clock.now();
        const wasJoinerStarting = [...site.joiners].some((joiner) => this.#isDown(joiner));
        try {
          return await this.interruptions.run(what, attempt);
        } catch (error) {
          const code = codeOf(error);
          state = `${code}: ${(error as Error).message}`;
          this.note(`${what} fails with ${state}`);
          const isExcused = this.#isExcused(code, beganAtMs, wasJoinerStarting);
          if (!isExcused) return this.abandon("commandsWork", `${what} has failed with ${state}`);
        }
        await this.clock.sleep(RETRY_MS);
      }
    };

    this.note(what);
    // A step that shuts the site down first waits until this count of running commands is 0.
    site.commands++;
    const finished = this.within("commandsFinish", () => `${what} has not finished; ${state}`, repeat());
    return finished.finally(() => site.commands--);
  }

  /** Returns the addresses at which a new client may find a member of the site. */
  #addressesToTry(site: Site): string[] {
    // The inventory is updated only when a command finishes. An earlier attempt may have replaced the only member, and
    // the node that took its place is then still listed as joining.
    const haveAllExited = site.members.every((member) => member.isRemoved && this.#isDown(member));
    if (!haveAllExited) return site.addresses;
    return [...site.addresses, ...Array.from(site.joiners, ({ address }) => textOf(address))];
  }

  #isDown(service: Service): boolean {
    return this.pool.machineOf(service).node === null;
  }

  /** Whether the run explains why an attempt at a command, which began at `beganAtMs`, has failed with `code`. */
  #isExcused(code: string, beganAtMs: number, wasJoinerStarting: boolean): boolean {
    if (code === "BACKUP_INTERRUPTED" && this.#divergenceFoundAtMs >= beganAtMs) return true;
    // On a slow disk, a new node takes longer to open its files than the leader waits for it.
    if (code === "NODE_UNREACHABLE" && wasJoinerStarting) return true;

    const lastDisturbedAtMs = Math.max(this.calmAtMs, this.#stoppedAtMs, this.lookupFailsAtMs);
    const recoveredAtMs = lastDisturbedAtMs + AFTERMATH_MS + AFTERMATH_EXTRA_SYNCS * this.slowSyncMs;
    return beganAtMs < recoveredAtMs && TRANSIENT_CODES.includes(code);
  }

  #print(text: string): void {
    this.#onLine?.(`${(this.clock.now() / 1000).toFixed(3).padStart(8)} ${text}`);
  }

  /** Wraps a node's logger, because the run learns of diverged replicas from the errors that the node logs. */
  #watchForDivergence(service: Service, logger = silentLogger): Logger {
    const error = (fields: object, text: string): void => {
      logger.error(fields, text);
      this.#checkNoFalseAlarm(service, text);
      if (text.startsWith("this replica differs")) this.#onDiverged(service);
    };
    return { ...logger, error };
  }

  /** Replicas may diverge only if the run has corrupted one on purpose. A wrong checksum is always a violation. */
  #checkNoFalseAlarm(service: Service, logged: string): void {
    const isFalseAlarm = WRONG_CHECKSUM.test(logged) || (DIVERGED.test(logged) && !service.site.store.mayDiverge);
    if (isFalseAlarm) this.fail("replicasAgree", `${nameOf(service)} has logged: ${logged}`);
  }

  /** Called when a node has found that its own replica differs, and is about to rebuild it. */
  #onDiverged(service: Service): void {
    this.#divergenceFoundAtMs = this.clock.now();
    service.site.onRebuild?.(service);
  }

  #loggerOf(name: string): Logger | undefined {
    if (this.#onLine === undefined) return undefined;
    const log = (fields: object, text: string): void => {
      const details = JSON.stringify(fields, (_, value) => (value instanceof Error ? value.message : value));
      this.#print(`    ${name}: ${text} ${details === "{}" ? "" : details}`.trimEnd());
    };
    return { debug: () => {}, info: log, warn: log, error: log };
  }
}
