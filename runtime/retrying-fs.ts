// The functions of `node:fs` that fail on Windows while another program, such as a virus scanner, an indexer or a
// backup, has the file open. On Windows they retry with exponential backoff, and on other systems they are Node's own.
// test/repo/tidy/file-access.ts checks that kvraft's code uses these functions instead of Node's.
//
// index.ts does not export this file, because a user's project would then need @types/node to compile.

import type * as Fs from "node:fs";
import type { FileHandle } from "node:fs/promises";

/** The module is looked up at each call, because a browser has none. */
const fs = (): typeof Fs => process.getBuiltinModule("node:fs");

/**
 * By default, a call gives up when its next backoff would be longer than this. The backoffs double, so by then the call
 * has waited about as long in total.
 */
const PATIENCE_MS = 16_000;

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException | undefined)?.code ?? "";

/** Whether Windows may have refused to rename or remove a file because another program has it open. */
export function isInUse(error: unknown): boolean {
  return ["EACCES", "EBUSY", "EPERM"].includes(codeOf(error)) && process.platform === "win32";
}

/**
 * Whether Windows has refused to open a file because another program does not share it. When a file is opened, EACCES
 * and EPERM mean a missing permission, so they are not retried.
 */
export function isSharingViolation(error: unknown): boolean {
  return isInUse(error) && codeOf(error) === "EBUSY";
}

/** Repeats an operation while its error is transient, for about 16 s. */
export async function retry<T>(operation: () => Promise<T>, isTransient = isInUse): Promise<T> {
  for (let backoffMs = 1; ; backoffMs *= 2) {
    try {
      return await operation();
    } catch (error) {
      if (!isTransient(error) || backoffMs > PATIENCE_MS) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, backoffMs));
  }
}

/** Like `retry`, but it blocks the thread. A process that serves requests should pass a short `patienceMs`. */
function retrySync<T>(operation: () => T, isTransient = isInUse, patienceMs = PATIENCE_MS): T {
  for (let backoffMs = 1; ; backoffMs *= 2) {
    try {
      return operation();
    } catch (error) {
      if (!isTransient(error) || backoffMs > patienceMs) throw error;
    }
    // This sleeps for `backoffMs`, because nothing notifies the buffer.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, backoffMs);
  }
}

export function rename(from: string, to: string): Promise<void> {
  return retry(() => fs().promises.rename(from, to));
}

export function renameSync(from: string, to: string, patienceMs?: number): void {
  retrySync(() => fs().renameSync(from, to), isInUse, patienceMs);
}

export function rm(path: string, options?: Fs.RmOptions): Promise<void> {
  return retry(() => fs().promises.rm(path, options));
}

export function rmSync(path: string, options?: Fs.RmOptions, patienceMs?: number): void {
  retrySync(() => fs().rmSync(path, options), isInUse, patienceMs);
}

export function rmdirSync(path: string): void {
  retrySync(() => fs().rmdirSync(path));
}

export function open(path: string, flags: string, mode?: number): Promise<FileHandle> {
  return retry(() => fs().promises.open(path, flags, mode), isSharingViolation);
}

export function openSync(path: string, flags: string, mode?: number): number {
  return retrySync(() => fs().openSync(path, flags, mode), isSharingViolation);
}

export function readFile(path: string | URL): Promise<Buffer> {
  return retry(() => fs().promises.readFile(path), isSharingViolation);
}

export function readFileSync(path: string | URL): Buffer {
  return retrySync(() => fs().readFileSync(path), isSharingViolation);
}

export function writeFileSync(path: string, data: string | Uint8Array, options?: Fs.WriteFileOptions): void {
  retrySync(() => fs().writeFileSync(path, data, options), isSharingViolation);
}

/** Like Node's function, but it gives the stream an `open` that retries. */
export function createReadStream(
  path: string,
  options: { readonly end?: number; readonly highWaterMark?: number; readonly signal?: AbortSignal },
): Fs.ReadStream {
  const { open: openOnce, read, close } = fs();
  // The stream calls this like `fs.open`. It always asks to read `path`, so only the callback matters.
  const openRetrying = (
    _path: string,
    _flags: string,
    _mode: number,
    done: (error: unknown, fd?: number) => void,
  ): void => {
    const attempt = (): Promise<number> =>
      new Promise((resolve, reject) => openOnce(path, "r", (error, fd) => (error ? reject(error) : resolve(fd))));
    // The stream expects a callback, and `retry` returns a promise.
    const util = process.getBuiltinModule("node:util");
    const openWithCallback = util.callbackify(() => retry(attempt, isSharingViolation));
    openWithCallback(done);
  };
  return fs().createReadStream(path, { ...options, fs: { open: openRetrying, read, close } });
}
