// A boot is one run of a simulated service (a Node program that `cluster.run` starts), from its start to its crash or
// exit. `Boot` evaluates the entry file, and does what Node would do around it: it delivers signals, handles uncaught
// errors, and exits when the event loop is empty.

import { inspect } from "node:util";

import { getOrMake } from "../../runtime/index.js";
import { isUnwinding, SIGNALS, type Scope, type ScopeProgram, type Scopes } from "../../sim/internal.js";
import { notSimulated, type Endpoint, type RealWork } from "../network/index.js";
import { builtinView, type BuiltinContext } from "./builtins.js";
import { Files } from "./files.js";
import { Loader } from "./loader.js";
import { makeConsole, makeGlobals, makeProcess, type ProcessContext, type ProgramProcess } from "./process.js";
import { builtinId } from "./resolve.js";
import { kvraftView, type StoreAccess } from "./store.js";
import type { Callable } from "./view.js";
import { compressionStreams } from "./zlib.js";

/** What stays the same from boot to boot. */
export interface ServiceSpec {
  readonly name: string;
  readonly file: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly fakes: ReadonlyMap<string, object | string>;
}

export interface BootContext {
  readonly pid: number;
  /** The scopes of the whole run. A scope holds the clock and the random source that the globals use in one boot. */
  readonly scopes: Scopes;
  readonly endpoint: Endpoint;
  readonly realWork: RealWork;
  readonly store: StoreAccess;
  readonly print: (text: string) => void;
  readonly warn: (message: string) => void;
  /** Sends a signal to this boot, as the test would. */
  readonly kill: (signal: unknown) => void;
}

/** Node's exit code if the event loop ends while the entry file waits at a top-level `await`. */
const UNSETTLED_AWAIT = 13;

/**
 * The simulator reports a scope's open handles and uncaught errors to its `ScopeProgram`, which is the `Boot`. This one
 * takes over when the boot has ended, and ignores them, because leftover code may still throw.
 */
const ENDED: ScopeProgram = { keepAlive: () => {}, onUncaught: () => {} };

export class Boot implements ScopeProgram {
  readonly #context: BootContext;
  /** This boot's own scope. */
  readonly #scope: Scope;
  readonly #process: ProgramProcess;
  readonly #loader: Loader;
  readonly #builtinContext: BuiltinContext;
  /** This boot's own versions of the built-in modules and of kvraft's, by id. Each is built at its first import. */
  readonly #views = new Map<string, unknown>();
  #files: Files | undefined;
  /** The timers, sockets and other handles that keep the program's event loop from ending. */
  readonly #handles = new Set<object>();
  readonly #cleanUps: (() => void)[] = [];
  /**
   * Set if the program has installed a hook on `require`, which the simulator ignores. If a module is then not found,
   * this error is reported as the cause.
   */
  #ignoredHook: Error | undefined;
  /** True while a timer of `#whenIdle` is pending, so that no second check of the event loop starts. */
  #isIdleCheckPending = false;
  #isEvaluating = true;
  #isExiting = false;

  /** The caller must be running as code of the service's machine. */
  constructor(spec: ServiceSpec, context: BootContext) {
    const { scopes, endpoint, realWork, pid, kill } = context;
    this.#context = context;
    this.#scope = scopes.current;
    this.#scope.program = this;

    const provide = (id: string): unknown => this.#provide(id);
    const processContext: ProcessContext = {
      ...spec,
      pid,
      endpoint,
      kill,
      print: (data) => this.#print(data),
      warn: (message) => this.#warn(message),
      guarded: (callback) => this.#guarded(callback),
      exit: (code) => this.#exit(code),
      // Ask the real `process` whether the module exists. For an unknown id the result is undefined, as in Node.
      getBuiltinModule: (id) => process.getBuiltinModule(id) && provide(builtinId(id)),
    };
    this.#process = makeProcess(processContext);
    const console = makeConsole(this.#process);

    this.#cleanUps.push(() => this.#files?.close());
    this.#builtinContext = {
      name: spec.name,
      endpoint,
      realWork,
      process: this.#process,
      console,
      provide,
      files: () => {
        const warn = (text: string): void => this.#warn(`${spec.name} ${text}`);
        this.#files ??= new Files(endpoint, processContext.print, warn);
        return this.#files;
      },
      onHook: (refusal) => {
        this.#ignoredHook = refusal;
        this.#warn(refusal.message);
      },
      createRequire: (file) => this.#loader.requireFor(file),
      onEnd: (cleanUp) => this.#cleanUps.push(cleanUp),
    };

    const globals = makeGlobals(processContext, { process: this.#process, console, ...compressionStreams(realWork) });
    this.#loader = new Loader({ entry: spec.file, fakes: spec.fakes, globals, provide });
  }

  start(): void {
    const onEvaluated = (): void => void (this.#isEvaluating = false);
    this.#checkLoopSoon();

    let topLevelAwait: Promise<unknown> | undefined;
    try {
      topLevelAwait = this.#loader.start();
    } catch (error) {
      onEvaluated();
      throw error;
    }

    if (topLevelAwait === undefined) {
      onEvaluated();
    } else {
      topLevelAwait.finally(onEvaluated).catch((error: unknown) => this.onUncaught(error));
    }
  }

  /** Returns false if the program has no listener for the signal. A paused program gets it when it resumes. */
  deliver(signal: NodeJS.Signals): boolean {
    if (this.#process.listenerCount(signal) === 0) return false;
    this.#scope.clock.setTimeout(() => this.#process.emit(signal, signal, SIGNALS[signal]), 0);
    return true;
  }

  /** Call it when the boot or its run has ended. */
  dispose(): void {
    this.#scope.program = ENDED;
    for (const cleanUp of this.#cleanUps.splice(0)) cleanUp();
  }

  keepAlive(handle: object, isKept: boolean): void {
    if (isKept) {
      this.#handles.add(handle);
    } else if (this.#handles.delete(handle)) {
      this.#checkLoopSoon();
    }
  }

  onUncaught(error: unknown, promise?: unknown): void {
    // The simulator throws an "unwinding" error only to stop the program's code, after it has dealt with the cause.
    if (isUnwinding(error) || !this.#scope.isAlive()) return;

    try {
      this.#emitUncaught(error, promise);
    } catch (thrown) {
      if (!isUnwinding(thrown)) this.#fail(thrown);
    }
  }

  /** Offers an error to the program's listeners, in Node's order. If there is none, the test fails. */
  #emitUncaught(error: unknown, promise: unknown): void {
    const refusal = this.#refusalBehind(error);
    if (promise !== undefined) {
      const hasRejectionListener = this.#process.emit("unhandledRejection", error, promise);
      if (hasRejectionListener) return;
    }

    const origin = promise === undefined ? "uncaughtException" : "unhandledRejection";
    this.#process.emit("uncaughtExceptionMonitor", error, origin);
    // A refusal (a NOT_SIMULATED error) means that the simulation cannot judge the program, so no listener may hide it.
    if (refusal !== undefined) return this.#fail(refusal);

    const hasListener = this.#process.emit("uncaughtException", error, origin);
    if (!hasListener) this.#fail(error);
  }

  /** If an error is due to something that the simulator does not support, returns the error that says so. */
  #refusalBehind(error: unknown): unknown {
    const { code, cause } = Object(error) as NodeJS.ErrnoException;
    // files.ts fails a write with EROFS, which a program may handle, and attaches the refusal as the cause.
    if (code === "EROFS") return this.#refusalBehind(cause);
    if (code === "MODULE_NOT_FOUND") return this.#ignoredHook;
    return code === "NOT_SIMULATED" ? error : undefined;
  }

  #warn(message: string): void {
    if (this.#scope.isAlive()) this.#context.warn(message);
  }

  #fail(error: unknown): void {
    const { stack } = Object(error) as Partial<Error>;
    // The message is in the failure already. These are the frames that lead to the cause.
    this.#context.print(`Uncaught ${(stack ?? inspect(error)).split("\n", 3).join("\n")}\n`);
    this.#context.endpoint.place.fail(error);
  }

  #provide(id: string): unknown {
    return getOrMake(this.#views, id, () => this.#buildView(id));
  }

  #buildView(id: string): unknown {
    if (id.startsWith("node:")) return builtinView(id, this.#builtinContext);
    const view = kvraftView(id, this.#context.endpoint, this.#context.store);
    if (view === undefined) throw notSimulated(id, id);
    return view;
  }

  #print(data: string | Uint8Array): void {
    if (!this.#scope.isAlive()) return;
    // The determinism check compares what two runs have printed, as well as what they have sent.
    this.#context.endpoint.note(data);
    this.#context.print(typeof data === "string" ? data : Buffer.from(data).toString());
  }

  /** Wraps a callback, so that it does nothing once the boot has ended, and its errors count as uncaught. */
  #guarded(callback: Callable): Callable {
    return (...args) => {
      try {
        if (this.#scope.isAlive()) callback(...args);
      } catch (error) {
        this.onUncaught(error);
      }
    };
  }

  #exit(code: unknown): never {
    if (code !== undefined) this.#process.exitCode = code;
    if (!this.#isExiting && this.#scope.isAlive()) {
      this.#isExiting = true;
      this.#process.emit("exit", Number(this.#process.exitCode ?? 0));
    }
    return this.#context.scopes.exit(Number(this.#process.exitCode ?? 0) & 255);
  }

  /**
   * Exits the program if no handle keeps it alive, even after "beforeExit". The check is an event of its own, because
   * the promises that are settling now may start more work.
   */
  #checkLoopSoon(): void {
    if (this.#isIdleCheckPending || this.#handles.size > 0) return;
    this.#whenIdle(() => {
      this.#process.emit("beforeExit", Number(this.#process.exitCode ?? 0));

      // A listener may have started new work, so check a second time.
      this.#whenIdle(() => {
        const defaultCode = this.#isEvaluating ? UNSETTLED_AWAIT : 0;
        this.#exit(this.#process.exitCode ?? defaultCode);
      });
    });
  }

  /** Calls `act` in a later event, if no handle keeps the program alive then. */
  #whenIdle(act: () => void): void {
    this.#isIdleCheckPending = true;
    this.#scope.clock.setTimeout(() => {
      this.#isIdleCheckPending = false;
      if (this.#handles.size === 0) act();
    }, 0);
  }
}
