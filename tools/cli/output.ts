// Safe writing to the standard streams of the `kvraft` command.
//
// Standard output and standard error can fail at any time: the reader exits or stalls, or the disk fills up. An
// unhandled stream error would end the process with code 1, which scripts take for "no such key".

import { closeSync, createWriteStream, fstatSync, writeFileSync } from "node:fs";
import type { Writable } from "node:stream";
import { isatty } from "node:tty";

/** The part of `process.stdout` that this file uses. */
export type Stream = Pick<NodeJS.WriteStream, "write" | "writableLength" | "emit"> & { readonly fd: number };

/** A kvraft node buffers at most this many bytes of output for a stalled reader. */
export const MAX_BACKLOG = 1 << 20;

/**
 * Writes everything, or emits "error" on the stream. Node's own stream for a file ignores a short write to a full disk.
 */
export function writeFully(stream: Stream, data: string | Uint8Array): void {
  if (!isFile(stream.fd)) return void stream.write(data);
  try {
    writeFileSync(stream.fd, data);
  } catch (error) {
    stream.emit("error", error);
  }
}

/** Whether each file descriptor is a regular file, as a cache. */
const files: (boolean | undefined)[] = [];

function isFile(fd: number): boolean {
  try {
    return (files[fd] ??= fstatSync(fd).isFile());
  } catch {
    return false;
  }
}

/**
 * Returns a stream that does not block on a full pipe. On Windows, Node's own streams do, which would freeze a node.
 */
export function nonBlocking(stream: Writable & { readonly fd: number; readonly isTTY?: boolean }): Writable {
  if (process.platform !== "win32" || stream.isTTY === true || isFile(stream.fd)) return stream;
  return createWriteStream("", { fd: stream.fd, autoClose: false }).on("error", () => {});
}

/**
 * Returns a function that writes lines, and drops them while the reader is `MAX_BACKLOG` behind. Once the reader has
 * caught up, the next line is preceded by `notice` with the number of dropped lines.
 */
export function lossy(
  stream: Pick<Stream, "write" | "writableLength">,
  notice: (dropped: number) => string,
): (line: string) => void {
  let dropped = 0;
  return (line) => {
    if (stream.writableLength > (dropped > 0 ? 0 : MAX_BACKLOG)) {
      dropped++;
      return;
    }
    stream.write(dropped > 0 ? notice(dropped) + line : line);
    dropped = 0;
  };
}

/** A reader may close the pipe once it has seen enough, as `head` does. Windows reports that as EOF. */
export function isClosedPipe({ code }: NodeJS.ErrnoException): boolean {
  return code === "EPIPE" || code === "EOF";
}

/**
 * Keeps errors of both streams from ending the process. Calls `onLost` for the first error that loses wanted output.
 */
export function handleStreamErrors(onLost: (error: NodeJS.ErrnoException) => void): void {
  let isLost = false;
  process.stderr.on("error", () => {});
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (isLost || isClosedPipe(error)) return;
    isLost = true;
    onLost(error);
  });
}

/**
 * Lets the process exit cleanly after its terminal has closed. At its exit, Node 20 restores the modes of its terminal,
 * and aborts if that has hung up. It skips a descriptor that is closed.
 */
export function outliveTerminal(): void {
  const terminals = [0, 1, 2].filter((fd) => isatty(fd));
  process.once("exit", () => {
    for (const fd of terminals) if (!isatty(fd)) closeSync(fd);
  });
}
