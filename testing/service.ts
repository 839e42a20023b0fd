// Supervises a service: a Node program that `cluster.run` has started on a simulated machine. `Service` tracks its
// output, signals, exits and restarts, and `ServiceHandle` is the object that the test gets. Each start of the program
// is a `Boot` (services/boot.ts).

import { CALL_OPTIONS, checkOptions, KvraftError, mustBe, poll } from "../runtime/index.js";
import type { CallOptions, Clock } from "../runtime/index.js";
import { HARMLESS_SIGNALS, SIGNALS, type Process, type RunRecorder } from "../sim/internal.js";
import type { SimulatedService } from "./contract.js";
import type { FaultLog } from "./fault-log.js";
import { MachineHandle, type Program, type ProgramMain } from "./machines.js";
import type { Endpoint } from "./network/index.js";
import type { Output } from "./output.js";
import type { Boot, BootContext } from "./services/index.js";

/** Once a service's output exceeds twice this many characters, it is cut back to the last this many. */
const MAX_OUTPUT_LENGTH = 1_000_000;
const LISTEN_POLL_MS = 5;
/** The default of systemd. */
const RESTART_DELAY_MS = 100;

export interface ServiceContext {
  readonly clock: Clock;
  readonly log: FaultLog;
  readonly output: Output;
  readonly recorder: RunRecorder | undefined;
  /** Whether the service starts again after an exit or a fatal signal. */
  readonly restarts: boolean;
  /** Warns the tester. Each text is shown once, with the first seed that causes it. */
  readonly warn: (message: string) => void;
  /** Lets the test wait for something, and names that if the seed times out. */
  readonly wait: <T>(what: string, options: CallOptions, promise: Promise<T>) => Promise<T>;
  /** Returns the process's network state. The caller must be running on the service's machine. */
  readonly endpoint: () => Endpoint;
  /** Creates a boot. The caller must be running on the service's machine. */
  readonly boot: (process: Process, context: Pick<BootContext, "print" | "kill" | "warn">) => Boot;
}

/** The state of a service's present or last boot. */
export class Service implements ProgramMain {
  exitCode: number | null = null;
  signalCode: string | null = null;
  output = "";
  endpoint: Endpoint | undefined;
  /** Resolves when the boot ends, to its exit code, or to null if it was killed. */
  ended: Promise<number | null> = Promise.resolve(null);
  /** Returns the service's machine and name. It is a function, because the `Program` is created after its service. */
  readonly #program: () => Program;
  readonly #context: ServiceContext;
  #boot: Boot | undefined;
  #resolveEnded: (code: number | null) => void = () => {};

  constructor(program: () => Program, context: ServiceContext) {
    this.#program = program;
    this.#context = context;
  }

  run(process: Process): void {
    this.exitCode = null;
    this.signalCode = null;
    this.ended = new Promise((resolve) => (this.#resolveEnded = resolve));
    this.endpoint = this.#context.endpoint();

    // The entry file runs in an event of its own, after `run` or `start` has returned.
    process.clock.setTimeout(() => {
      this.#boot = this.#context.boot(process, {
        print: (text) => this.#print(text),
        kill: (signal) => this.#signalSelf(process, signal),
        warn: this.#context.warn,
      });
      this.#boot.start();
    }, 0);
  }

  /** Serves the program's `process.kill` on itself. An invalid signal throws at once, and a valid one arrives later. */
  #signalSelf(process: Process, signal: unknown): void {
    const name = signalName(signal);
    process.clock.setTimeout(() => this.kill(name), 0);
  }

  /** The machine calls this if the program exits by itself, just before `onEnd`. */
  onExit(code: number): void {
    this.exitCode = code;
    this.#closeConnections();
    this.#record("exit", `exits with code ${code}`);
    if (this.#context.restarts) {
      this.#scheduleRestart();
    } else if (code !== 0) {
      const remedy = "if a supervisor would start it again, pass restart: true to cluster.run";
      this.#context.warn(`${this.#program().name} has exited with code ${code}; ${remedy}`);
    }
  }

  /** The machine calls this at the end of every boot: after an exit, a fatal signal or a crash. */
  onEnd(): void {
    if (this.exitCode === null) this.signalCode ??= "SIGKILL";
    this.dispose();
    this.#resolveEnded(this.exitCode);
  }

  dispose(): void {
    this.#boot?.dispose();
    this.#boot = undefined;
    this.endpoint = undefined;
  }

  kill(signal: NodeJS.Signals): void {
    this.#record("signal", `gets ${signal}`);

    // The program survives any other signal than SIGKILL if it has a listener, or if the signal is harmless by default.
    if (signal !== "SIGKILL") {
      const hasListener = this.#boot?.deliver(signal) ?? false;
      if (hasListener || HARMLESS_SIGNALS.has(signal)) return;
    }

    this.signalCode = signal;
    this.#closeConnections();
    this.#record("exit", `is killed by ${signal}`);
    this.#program().machine.crash(/* power */ false);
    if (this.#context.restarts) this.#scheduleRestart();
  }

  #scheduleRestart(): void {
    const { ended } = this;
    this.#context.clock.setTimeout(() => {
      const { machine, isKeptDown } = this.#program();
      const hasStartedSince = this.ended !== ended;
      if (!hasStartedSince && !isKeptDown) machine.start();
    }, RESTART_DELAY_MS);
  }

  #closeConnections(): void {
    for (const connection of this.endpoint?.connections ?? []) connection.hangUp();
  }

  #record(event: "signal" | "exit", text: string): void {
    this.#context.recorder?.programEvent(this.#program().actor, event, text);
  }

  #print(text: string): void {
    this.output += text;
    if (this.output.length > 2 * MAX_OUTPUT_LENGTH) this.output = this.output.slice(-MAX_OUTPUT_LENGTH);
    this.#context.output.write(this.#program(), text);
  }
}

/** Accepts a signal's name or its number, and returns the name. */
function signalName(signal: unknown): NodeJS.Signals {
  for (const [name, number] of Object.entries(SIGNALS)) {
    if (signal === name || signal === number) return name as NodeJS.Signals;
  }
  throw mustBe("the signal", 'the name or the number of one, such as "SIGTERM"', signal);
}

export class ServiceHandle extends MachineHandle implements SimulatedService {
  readonly #service: Service;
  readonly #context: ServiceContext;

  constructor(program: Program, service: Service, context: ServiceContext) {
    super(program, context.log);
    this.#service = service;
    this.#context = context;
  }

  get exitCode(): number | null {
    return this.#service.exitCode;
  }

  get signalCode(): string | null {
    return this.#service.signalCode;
  }

  get output(): string {
    return this.#service.output;
  }

  kill(signal: string | number = "SIGTERM"): void {
    const name = signalName(signal);
    if (!this.isOn) return;

    // Without restarts, SIGKILL is the same as `crash`: the service stays down until the test starts it.
    if (name === "SIGKILL" && !this.#context.restarts) return this.crash();
    if (name === "SIGSTOP") return this.isPaused ? undefined : this.pause();
    if (name === "SIGCONT") this.resume();
    this.#context.log.note(`${this.name} gets ${name}`);
    this.#service.kill(name);
  }

  async exited(options: CallOptions = {}): Promise<number | null> {
    checkOptions("exited", options, CALL_OPTIONS);
    return this.#context.wait(`the exit of ${this.name}`, options, this.#service.ended);
  }

  async listening(options: CallOptions = {}): Promise<void> {
    checkOptions("listening", options, CALL_OPTIONS);
    let isAbandoned = false;
    const listens = poll(this.#context.clock, { intervalMs: LISTEN_POLL_MS }, () => {
      if (isAbandoned) return true;
      const hasExitedForGood = this.exitCode !== null && !this.#context.restarts;
      if (hasExitedForGood) {
        const message = `${this.name} has exited with code ${this.exitCode} instead of listening; its output may say why`;
        throw new KvraftError("PROCESS_EXITED", message);
      }
      const openPorts = this.#service.endpoint?.ports.size ?? 0;
      return openPorts > 0;
    });
    await this.#context.wait(`a port of ${this.name}`, options, listens).finally(() => (isAbandoned = true));
  }
}
