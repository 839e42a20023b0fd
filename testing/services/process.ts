// Builds the `process`, the `console` and the global object that a simulated service sees. Each boot (one start of the
// service) gets its own, so that its environment, output and exit are separate from the test's.
//
// In this file, `process` is the test's global, whose `hrtime` and `nextTick` follow the simulation. `realProcess` is
// Node's own object. The two differ under Jest, which gives each test a `process` of its own.

import { Console } from "node:console";
import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";
import { Readable, Writable } from "node:stream";
import { inspect, parseEnv } from "node:util";

import type { Endpoint } from "../network/index.js";
import { realProcess } from "./resolve.js";
import { constant, type Callable, type View } from "./view.js";

/** What `process` needs of its boot. */
export interface ProcessContext {
  readonly file: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly pid: number;
  readonly endpoint: Endpoint;
  print(data: string | Uint8Array): void;
  /** Passes a warning on to the test. */
  warn(message: string): void;
  /** Returns a callback that does nothing once the boot has ended, and hands its errors to the program. */
  guarded(callback: Callable): Callable;
  exit(code: unknown): never;
  kill(signal: unknown): void;
  getBuiltinModule(id: string): unknown;
}

export type ProgramProcess = EventEmitter & {
  exitCode?: unknown;
  argv: string[];
  env: NodeJS.ProcessEnv;
  stdout: Writable;
  stderr: Writable;
};

/** These describe the installation of Node and its user, which are the same in every run. */
const COPIED_FROM_REAL_PROCESS = [
  "allowedNodeEnvironmentFlags",
  "arch",
  "argv0",
  "config",
  "execPath",
  "features",
  "getegid",
  "geteuid",
  "getgid",
  "getuid",
  "platform",
  "release",
  "version",
  "versions",
];
/** These functions always repeat their first result, so that all runs are equal. */
const FROZEN_READINGS = ["availableMemory", "constrainedMemory", "cpuUsage", "memoryUsage", "resourceUsage"];
const REFUSED = ["binding", "chdir", "dlopen", "setgid", "setuid"];
const USE_EVENTS = "use an EventEmitter, or replace that module with a fake through the option modules of run";
const USE_HTTP = "use a package that is built on node:http, such as ws";
/** The first two would use the connection pool of the test's process, and the others deliver in real time. */
const REFUSED_GLOBALS = {
  WebSocket: USE_HTTP,
  EventSource: USE_HTTP,
  MessageChannel: USE_EVENTS,
  BroadcastChannel: USE_EVENTS,
};
const ABORT_EXIT_CODE = 134;

export function makeProcess(context: ProcessContext): ProgramProcess {
  const { file, args, pid, endpoint, print, guarded, exit } = context;
  const env = environmentOf(context.env);
  const startedMs = performance.now();
  const members: View = {
    [Symbol.toStringTag]: "process",
    title: "node",
    argv: [realProcess.execPath, file, ...args],
    execArgv: [],
    env,
    pid,
    ppid: 1,
    exitCode: undefined,
    stdin: Object.assign(Readable.from([]), { fd: 0 }),
    stdout: outputStream(1, print),
    stderr: outputStream(2, print),
    hrtime: process.hrtime,
    cwd: () => realProcess.cwd(),
    umask: () => 0o022,
    uptime: () => (performance.now() - startedMs) / 1000,
    nextTick: (callback: Callable, ...rest: unknown[]) => process.nextTick(guarded(callback), ...rest),
    exit,
    abort: () => exit(ABORT_EXIT_CODE),
    kill: (target: number, signal: unknown = "SIGTERM"): true => {
      if (target !== pid) endpoint.refuse("a signal to another process", "node:process", "let the test call kill()");
      if (signal !== 0) context.kill(signal);
      return true;
    },
    emitWarning: (warning: string | Error, type?: string | { type?: string }): void => {
      const name = (typeof type === "string" ? type : type?.type) ?? "Warning";
      const error = typeof warning === "string" ? Object.assign(new Error(warning), { name }) : warning;
      print(`(node:${pid}) ${error.name}: ${error.message}\n`);
      // A fake module can emit a "SimulationWarning". The test shows it too, since a service's output is rarely read.
      if (error.name === "SimulationWarning") context.warn(error.message);
      process.nextTick(() => programProcess.emit("warning", error));
    },
    // As in Node, a variable that is already set wins over the file.
    loadEnvFile: (path = ".env") => Object.assign(env, { ...parseEnv(readFileSync(path, "utf8")), ...env }),
    getBuiltinModule: context.getBuiltinModule,
    getActiveResourcesInfo: () => [],
    setSourceMapsEnabled: () => {},
  };

  for (const name of COPIED_FROM_REAL_PROCESS) members[name] = Reflect.get(realProcess, name);
  for (const name of FROZEN_READINGS) members[name] = constant(name, Reflect.get(realProcess, name) as Callable);
  for (const name of REFUSED) members[name] = () => endpoint.refuse(`process.${name}`, "node:process");
  Object.assign(members["memoryUsage"] as object, { rss: constant("rss", realProcess.memoryUsage.rss) });

  const programProcess = Object.assign(new EventEmitter(), members) as unknown as ProgramProcess;
  return programProcess;
}

/** As in Node, a value becomes a string when it is assigned. */
function environmentOf(variables: ProcessContext["env"]): Record<string, string> {
  const all = { ...variables };
  // Without this hook, newer versions of Node print `process.env` as "Proxy({ ... })".
  Object.defineProperty(all, inspect.custom, { value: () => ({ ...all }), configurable: true });
  return new Proxy(all, { set: (_, name, value) => Reflect.set(all, name, String(value)) });
}

function outputStream(fd: number, print: (data: Uint8Array) => void): Writable {
  const write = (bytes: Buffer, _encoding: string, done: () => void): void => {
    print(bytes);
    done();
  };
  return Object.assign(new Writable({ write }), { fd, isTTY: false });
}

export function makeConsole({ stdout, stderr }: ProgramProcess): Console {
  const console = new Console({ stdout, stderr, colorMode: false });
  // Node would read the real clock for these.
  const startsMs = new Map<string, number>();
  const timeLog = (label = "default", ...data: unknown[]): void =>
    console.log("%s: %sms", label, (performance.now() - (startsMs.get(label) ?? NaN)).toFixed(3), ...data);
  const time = (label = "default"): void => void startsMs.set(label, performance.now());
  return Object.assign(console, { Console, time, timeLog, timeEnd: (label?: string) => timeLog(label) });
}

/**
 * Returns a copy of `Reflect` for one boot. The package reflect-metadata keeps a registry on `Reflect`, which on the
 * real one would hold every boot in memory. The copy leaves out what the test's own instance of that package has added.
 */
function copyOfReflect(): object {
  const members = Object.entries(Object.getOwnPropertyDescriptors(Reflect));
  const standard = Object.fromEntries(members.filter(([name]) => !/metadata|decorate/i.test(name)));
  return Object.defineProperties({}, { ...standard, [Symbol.toStringTag]: { value: "Reflect", configurable: true } });
}

/**
 * Returns the names that shadow the real globals in a boot's files. What the program adds to `globalThis` lands there
 * too. `overrides` holds the globals that the boot has built already, such as `process` and `console`.
 */
export function makeGlobals(context: ProcessContext, overrides: View): object {
  const globals = Object.assign(Object.create(null) as View, overrides, {
    Reflect: copyOfReflect(),
    queueMicrotask: (callback: Callable) => queueMicrotask(context.guarded(callback)),
  }) as View;
  for (const [name, advice] of Object.entries(REFUSED_GLOBALS).filter(([each]) => each in globalThis)) {
    globals[name] = function (): never {
      return context.endpoint.refuse(`the global ${name}`, name, advice);
    };
  }

  // The program's `globalThis` writes to `globals`, and reads the real global object for the names that `globals`
  // lacks. It never reads a symbol there. Node's `fetch` keeps its real connection pool under a symbol, and the package
  // undici, on which that `fetch` is built, would find and use the pool.
  const holderOf = (key: string | symbol): object => (key in globals || typeof key === "symbol" ? globals : globalThis);
  const global = new Proxy(globals, {
    get: (_, key) => Reflect.get(holderOf(key), key),
    has: (_, key) => key in holderOf(key),
    set: (_, key, value) => Reflect.set(globals, key, value),
    ownKeys: () => [...new Set([...Object.getOwnPropertyNames(globalThis), ...Reflect.ownKeys(globals)])],
    getOwnPropertyDescriptor: (_, key) => {
      if (holderOf(key) === globals) return Reflect.getOwnPropertyDescriptor(globals, key);
      if (!Object.hasOwn(globalThis, key)) return undefined;
      return { get: () => Reflect.get(globalThis, key), configurable: true };
    },
    defineProperty: (_, key, descriptor) => {
      const isNewGlobal = !(key in holderOf(key));
      if (isNewGlobal) return Reflect.defineProperty(globals, key, descriptor);
      // In Node, a redefined global stays configurable. Here it may be new to `globals`, and would then default to
      // false.
      return Reflect.defineProperty(globals, key, { configurable: true, ...descriptor });
    },
  });
  return Object.assign(globals, { global, globalThis: global });
}
