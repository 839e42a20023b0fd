// The machines of a `simulateStore` run: the types that describe its servers and programs (the code under test), and
// the handle through which a test pauses or crashes one.

import { Internal, InvalidArgumentError, number as numberBetween, positive } from "../runtime/index.js";
import { Machine, type Host, type MachineContext, type Process } from "../sim/internal.js";
import type { CallObserver } from "./calls.js";
import type { SimulatedMachine } from "./contract.js";
import type { FaultLog } from "./fault-log.js";

/** A server, a program or a Clerk of the test. */
export interface Member {
  readonly name: string;
  /** Its number in a recorded run: a server's own, and a negative one for a client. */
  readonly actor: number;
  readonly host: Host;
}

/** A server or a program. */
export interface MachineMember extends Member {
  readonly machine: Machine;
  /** Whether the test has crashed the machine, so that `chaos` must not restart it. */
  isKeptDown: boolean;
}

export interface Program extends MachineMember {
  readonly calls: CallObserver;
  /** How many reads the servers have answered since the program's last start. Only the first few are counted. */
  earlyReads: number;
  /** Whether `run` has started it, so that other programs can reach it. */
  readonly isService: boolean;
  /** Whether `chaos` may crash it. */
  readonly mayCrash: boolean;
}

export interface ProgramMain {
  run(process: Process): void;
  /** Called if the program exits, just before its boot ends. */
  onExit(code: number): void;
  /** Called after each boot, however that has ended. */
  onEnd?(): void;
}

/** The machine of a program. */
export class AppMachine extends Machine {
  readonly #calls: CallObserver;
  readonly #main: ProgramMain;

  constructor(number: number, context: MachineContext, calls: CallObserver, main: ProgramMain) {
    super(number, context);
    this.#calls = calls;
    this.#main = main;
  }

  protected override run(process: Process): void {
    this.#main.run(process);
  }

  protected override [Internal.exit](code: number): void {
    this.#main.onExit(code);
    this.crash(false);
  }

  override crash(power: boolean): void {
    if (!this.isOn) return;
    this.#calls.crash();
    super.crash(power);
    this.#main.onEnd?.();
  }
}

/** The test's handle on a machine. It logs the faults that the test injects. */
export class MachineHandle implements SimulatedMachine {
  readonly name: string;
  readonly clock: SimulatedMachine["clock"];
  readonly #member: MachineMember;
  readonly #log: FaultLog;
  readonly #pauseEnds: (() => void)[] = [];
  #endDrift: (() => void) | undefined;
  #endCrash: (() => void) | undefined;

  constructor(member: MachineMember, log: FaultLog) {
    this.name = member.name;
    const { clock } = member.machine;
    this.clock = {
      now: () => clock.now(),
      get rate() {
        return clock.rate;
      },
      change: (rate: number, jumpMs?: number) => this.#changeClock(rate, jumpMs ?? 0),
    };
    this.#member = member;
    this.#log = log;
  }

  get isOn(): boolean {
    return this.#member.machine.isOn;
  }

  get isPaused(): boolean {
    return this.#member.machine.isPaused;
  }

  pause(...surplus: unknown[]): void {
    if (typeof surplus[0] === "number") {
      throw new InvalidArgumentError("pause takes no duration; sleep after it, and then call resume()");
    }
    if (!this.isOn) return;
    this.#pauseEnds.push(this.#log.begin("pause", `${this.name} is paused`, [this.#member.actor]));
    this.#member.machine.pause();
  }

  resume(): void {
    this.#pauseEnds.pop()?.();
    this.#member.machine.resume();
  }

  crash(...surplus: unknown[]): void {
    if (typeof surplus[0] === "number") {
      throw new InvalidArgumentError("crash takes no duration; sleep after it, and then call start()");
    }
    for (const end of this.#pauseEnds.splice(0)) end();
    this.#endCrash ??= this.#log.begin("crash", `${this.name} crashes`, [this.#member.actor]);
    this.#member.isKeptDown = true;
    this.#member.machine.crash(false);
  }

  start(): void {
    this.#endCrash?.();
    this.#endCrash = undefined;
    this.#member.isKeptDown = false;
    this.#member.machine.start();
  }

  #changeClock(rate: number, jumpMs: number): void {
    positive()(rate, "a clock's rate");
    numberBetween(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)(jumpMs, "a clock's jump in ms");
    const { actor, machine } = this.#member;
    this.#endDrift?.();
    const text = `the clock of ${this.name} jumps by ${jumpMs} ms and runs at rate ${rate}`;
    this.#endDrift = this.#log.begin("clock", text, [actor]);
    machine.clock.change(rate, jumpMs);
  }
}
