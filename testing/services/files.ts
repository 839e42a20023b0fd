// Builds the `node:fs` that a simulated service imports. It reads the real files at once, and calls back in virtual
// time. It writes only to stdout and stderr, and other writes fail with EROFS.
//
// Most functions are written once, in their synchronous form. `deferred` and `promised` (view.ts) derive the callback
// form and the promise form.

import fs from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";

import { getOrMake } from "../../runtime/index.js";
import { notSimulated, systemError, type Endpoint } from "../network/index.js";
import { deferred, promised, refusingView, type Callable, type View } from "./view.js";

const READS_BY_PATH = ["access", "lstat", "readdir", "readlink", "realpath", "stat", "statfs"];
const WRITES_BY_PATH = [
  "chmod",
  "chown",
  "lchown",
  "lutimes",
  "mkdtemp",
  "rename",
  "rm",
  "rmdir",
  "truncate",
  "unlink",
  "utimes",
];
const WRITES_TO_SECOND_PATH = ["copyFile", "cp", "link", "symlink"];
/** The program gets these as they are, because they neither write nor call back later. */
const UNCHANGED_FUNCTIONS = /^(Stats|Dirent|Dir|existsSync|globSync|unwatchFile|_toUnixTimestamp)$/;
const READING_FLAGS = new Set<unknown>([undefined, null, "r", "rs", "sr", fs.constants.O_RDONLY]);
const OUTPUTS = new Set<unknown>([1, 2]);
const WRITE_ADVICE =
  'keep data in the store and log to stdout, or pass a fake: cluster.run(file, { modules: { "node:fs": fake } })';

const realSync = (name: string): Callable => Reflect.get(fs, `${name}Sync`) as Callable;

const systemReadings = new Map<string, unknown>();

/**
 * The files in /proc and /sys describe the test's own process. The first result of each read is reused, so that all
 * runs are equal.
 */
function cachingSystemFiles(name: string, call: Callable): Callable {
  return (...args) => {
    if (!/^\/(proc|sys)\//.test(String(args[0]))) return call(...args);
    return getOrMake(systemReadings, JSON.stringify([name, ...args]), () => call(...args));
  };
}

export class Files {
  /** The program's `node:fs`. */
  readonly view: View;
  /** The program's `node:fs/promises`. */
  readonly promises: View;
  readonly #print: (data: string | Uint8Array) => void;
  readonly #warn: (message: string) => void;
  /** The program may use only its own descriptors, not those of the test's process. */
  readonly #openDescriptors = new Set<unknown>();

  constructor(endpoint: Endpoint, print: (data: string | Uint8Array) => void, warn: (message: string) => void) {
    this.#warn = warn;
    this.#print = print;

    const calls = this.#syncCalls();
    // `promises.open` returns a file handle instead of a descriptor, so it cannot be derived.
    const openHandle: Callable = (...args) => this.#handleOf(calls["open"]?.(...args));
    const promiseFunctions: View = { open: promised(openHandle) };

    // Derive the three forms of each call, such as `statSync`, `stat` and `promises.stat`.
    const functions: View = {};
    for (const [name, call] of Object.entries(calls)) {
      functions[`${name}Sync`] = call;
      functions[name] = /^(read|write)$/.test(name) ? withBuffer(name, call) : deferred(call);
      if (name in fs.promises && name !== "open") promiseFunctions[name] = promised(call);
    }
    // Node also offers `fs.realpath.native`.
    Object.assign(functions["realpath"] as object, { native: functions["realpath"] });

    // A call of any other function fails the test, except for `UNCHANGED_FUNCTIONS`.
    this.promises = refusingView(endpoint, "node:fs/promises", fs.promises, promiseFunctions);
    this.view = refusingView(
      endpoint,
      "node:fs",
      fs,
      { ...functions, ...this.#streams(), promises: this.promises },
      UNCHANGED_FUNCTIONS,
    );

    // `exists` does not fit the scheme above, because its callback has no error argument.
    const exists = promised(fs.existsSync as Callable);
    this.view["exists"] = Object.assign(
      (path: string, callback: Callable) => void setImmediate(callback, fs.existsSync(path)),
      {
        [promisify.custom]: exists,
      },
    );
  }

  close(): void {
    for (const descriptor of this.#openDescriptors) fs.closeSync(descriptor as number);
    this.#openDescriptors.clear();
  }

  /** Returns the synchronous form of each simulated call, including the writes that fail with EROFS. */
  #syncCalls(): Record<string, Callable> {
    // Returns the real synchronous function, guarded so that it refuses a descriptor which the program has not opened.
    const checkingDescriptor =
      (name: string): Callable =>
      (descriptor, ...rest) => {
        const isForeign = typeof descriptor === "number" && !this.#openDescriptors.has(descriptor);
        if (isForeign) throw systemError(name, "EBADF", `descriptor ${descriptor}`);
        return realSync(name)(descriptor, ...rest);
      };
    const write: Callable = (target, data, offset, length) => {
      if (!OUTPUTS.has(target)) this.#refuseWrite(target);
      const start = typeof offset === "number" ? offset : 0;
      const end = typeof length === "number" ? start + length : undefined;
      const bytes = typeof data === "string" ? Buffer.from(data) : (data as Uint8Array).subarray(start, end);
      this.#print(bytes);
      return bytes.length;
    };
    const writeFile: Callable = (target, data) => void write(target, data);

    const callsByPath: Record<string, Callable> = {};
    for (const name of READS_BY_PATH) callsByPath[name] = cachingSystemFiles(name, realSync(name));
    for (const name of WRITES_BY_PATH) callsByPath[name] = (path) => this.#refuseWrite(path, name);
    for (const name of WRITES_TO_SECOND_PATH) callsByPath[name] = (_, path) => this.#refuseWrite(path, name);

    return {
      ...callsByPath,
      open: (path, flags) => {
        if (!READING_FLAGS.has(flags)) this.#refuseWrite(path);
        const descriptor = fs.openSync(path as string, "r");
        this.#openDescriptors.add(descriptor);
        return descriptor;
      },
      close: (descriptor) => {
        if (!OUTPUTS.has(descriptor)) checkingDescriptor("close")(descriptor);
        this.#openDescriptors.delete(descriptor);
      },
      readFile: (path, options) => {
        if (!READING_FLAGS.has(Reflect.get(Object(options), "flag"))) this.#refuseWrite(path);
        const readFile = cachingSystemFiles("readFile", checkingDescriptor("readFile"));
        return readFile(path, options);
      },
      mkdir: (path, options) => {
        if (!fs.existsSync(path as string)) this.#refuseWrite(path, "mkdir");
        if (Reflect.get(Object(options), "recursive") !== true) throw systemError("mkdir", "EEXIST", String(path));
      },
      read: checkingDescriptor("read"),
      fstat: checkingDescriptor("fstat"),
      fsync: () => {},
      write,
      writeFile,
      appendFile: writeFile,
    };
  }

  /**
   * Throws EROFS, as a read-only file system does. If the program does not catch the error, the test fails with the
   * error's `cause`, which says that writes are not simulated.
   */
  #refuseWrite(target: unknown, syscall = "open"): never {
    const path = String(target);
    // The warning names only the folder, because a temporary file has another name in each seed.
    this.#warn(`got EROFS for a write in the folder ${dirname(path)}, because files are read-only; ${WRITE_ADVICE}`);
    const cause = notSimulated(`a write to the file ${path}`, "node:fs", WRITE_ADVICE);
    throw systemError(syscall, "EROFS", path, { path, cause });
  }

  /** Returns `ReadStream`, `WriteStream` and their `create` functions. They build Node's own streams on this view. */
  #streams(): View {
    // The option `fs` makes a stream call these functions instead of the real ones.
    const onThisView = (given: unknown): object => {
      const options = typeof given === "string" ? { encoding: given } : (given as object);
      const { open, read, write, close } = this.view;
      return { ...options, fs: { open, read, write, close } };
    };

    const streams: View = {};
    for (const name of ["ReadStream", "WriteStream"] as const) {
      // This is no class, because libraries also inherit in the old way, with `fs.ReadStream.apply(this, args)`.
      const Stream = function (this: unknown, path: unknown, options: unknown): unknown {
        return Reflect.apply(fs[name], this, [path, onThisView(options)]);
      };
      Stream.prototype = fs[name].prototype;
      streams[name] = Stream;
      streams[`create${name}`] = (path: unknown, options: unknown) => Reflect.construct(Stream, [path, options]);
    }
    return streams;
  }

  /** Returns the file handle that `promises.open` resolves to. */
  #handleOf(fd: unknown): object {
    const handleMethod =
      (name: string): Callable =>
      (...args) =>
        (promisify(this.view[name] as Callable) as Callable)(fd, ...args);
    const createReadStream = (options: object): unknown =>
      (this.view["createReadStream"] as Callable)("", { ...options, fd });
    const close = handleMethod("close");
    return {
      fd,
      read: handleMethod("read"),
      readFile: handleMethod("readFile"),
      stat: handleMethod("fstat"),
      createReadStream,
      close,
      [Symbol.asyncDispose]: close,
    };
  }
}

/**
 * Returns the callback form of `read` or `write`, which also hand the caller's buffer back. The callback gets
 * `(error, bytes, buffer)`, and the promisified form resolves to an object such as `{ bytesRead, buffer }`.
 */
function withBuffer(name: string, call: Callable): Callable {
  const countField = name === "read" ? "bytesRead" : "bytesWritten";
  const promisified = promised((fd, buffer, ...rest) => ({ [countField]: call(fd, buffer, ...rest), buffer }));
  // The second argument of `deferred` maps the call's result and its arguments `[fd, buffer]` to the values that the
  // callback gets.
  const withCallback = deferred(call, (bytes, [, buffer]) => [bytes, buffer]);
  return Object.defineProperty(withCallback, promisify.custom, { value: promisified });
}
