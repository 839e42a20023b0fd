import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";

import { onTestFinished } from "vitest";

import { openStore } from "../../../server/index.js";
import { BUILT_SERVER } from "./processes.js";

/** Opens a shared store in this process, until the test ends. */
export async function share(dataDir: string, options = {}) {
  const kv = await openStore({ dataDir, shared: true, ...options });
  onTestFinished(() => kv[Symbol.asyncDispose]());
  return kv;
}

interface SharerOptions {
  readonly store?: object;
  readonly flags?: readonly string[];
  /** A command that starts Node. */
  readonly starter?: readonly string[];
  /** Code that runs before the store is opened. */
  readonly before?: string;
  /** The URL of the module that exports `openStore`. */
  readonly server?: string;
}

/** Starts a process that opens a shared store as `kv`, and runs `code`. Resolves once that has run. */
export async function sharer(
  dataDir: string,
  code = "stay()",
  { store, flags = [], starter = [], before = "", server = BUILT_SERVER }: SharerOptions = {},
) {
  const program = `
    import { openStore } from ${JSON.stringify(server)};
    const stay = () => process.stdin.resume();
    const told = () => new Promise((resolve) => process.stdin.once("data", resolve));
    ${before};
    const kv = await openStore(${JSON.stringify({ dataDir, shared: true, ...store })});
    ${code};
    console.log("ready");`;
  const [file, ...args] = [...starter, process.execPath, ...flags, "--input-type=module", "--eval", program];
  const child = spawn(file, args);
  const ended = once(child, "close").then(([exitCode]) => exitCode);
  const kill = () => (child.kill("SIGKILL"), ended);
  onTestFinished(async () => void (await kill()));
  const errors = text(child.stderr);
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLine = async () => (await lines.next()).value ?? Promise.reject(new Error(await errors));
  await nextLine();
  return { child, pid: child.pid, ended, kill, errors, nextLine, tell: () => child.stdin.end("\n") };
}
