import { execFile } from "node:child_process";
import { readdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, posix } from "node:path";

import type * as Server from "../../server/index.js";
import type * as Cli from "../../tools/cli/main.js";
import type { Outside } from "../../tools/cli/outside.js";
import { releaseDirectory, RELEASES } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";
import { copyPackage, CURRENT_DIRECTORY, readManifest } from "./directories.js";

/** A replacement in every file under `dist/` whose path matches `files`. */
export interface Damage {
  readonly files: RegExp;
  readonly from: RegExp | string;
  readonly to: string;
}

/** A built package, reached only through `exports` and `bin` of its package.json, as a user reaches it. */
export class Build {
  readonly directory: string;
  /** The script of the `kvraft` command. */
  readonly script: string;
  /** The declaration file of each import specifier, such as "kvraft/server". */
  readonly declarations = new Map<string, string>();

  constructor(directory: string) {
    this.directory = realpathSync(directory);
    const { bin, exports } = readManifest(directory);
    this.script = join(this.directory, bin.kvraft);
    for (const [subpath, entry] of Object.entries(exports)) {
      if (typeof entry === "string") continue;
      const types = typeof entry.types === "string" ? entry.types : entry.types.default;
      this.declarations.set(posix.join("kvraft", subpath), join(this.directory, types));
    }
  }

  /** Loads a module with Node's own loader, so that vitest does not transform it. */
  load(specifier: string): Record<string, unknown> {
    return createRequire(join(this.directory, "package.json"))(specifier) as Record<string, unknown>;
  }

  /** The exports of "kvraft/server", with their current types. */
  get library(): typeof Server {
    return this.load("kvraft/server") as typeof Server;
  }

  /** Runs the `kvraft` command. */
  run(...args: readonly string[]): Promise<Outcome> {
    return runNode([this.script, ...args], this.directory);
  }

  /**
   * Returns the output of `kvraft WORDS --help`. It runs the command's bundle in this process, because there are dozens
   * of commands.
   */
  async help(...words: readonly string[]): Promise<string> {
    const { main } = this.load(join(this.directory, "dist/bundle/esm/main.js")) as typeof Cli;
    let text = "";
    const outside = { out: (more: string) => void (text += more), err() {}, setExitCode() {}, env: {} };
    await main([...words, "--help"], outside as unknown as Outside);
    return text;
  }

  /** Returns the paths of the files under `folder` that match `pattern`. */
  files(folder: string, pattern: RegExp): string[] {
    const names = readdirSync(join(this.directory, folder), { recursive: true, encoding: "utf8" });
    return names.filter((name) => pattern.test(name)).map((name) => join(this.directory, folder, name));
  }

  /** Returns a damaged copy, which is removed after the test. Throws if a damage changes nothing. */
  damaged(...damages: readonly Damage[]): Build {
    const directory = scratch();
    copyPackage(this.directory, directory);
    const copy = new Build(directory);
    for (const { files, from, to } of damages) {
      let isChanged = false;
      for (const file of copy.files("dist", files)) {
        const text = readFileSync(file, "utf8");
        const changed = text.replaceAll(from, to);
        if (changed === text) continue;
        writeFileSync(file, changed);
        isChanged = true;
      }
      if (!isChanged) throw new Error(`no file that matches ${files} contains ${from}; update this damage`);
    }
    return copy;
  }
}

export const current = new Build(CURRENT_DIRECTORY);

export const LATEST = RELEASES.at(-1)!;
export const latest = new Build(releaseDirectory(ROOT, LATEST));

/** Leaves the build no protocol version in common with the release. */
export const OTHER_PROTOCOL: Damage = { files: /\.js$/, from: /(const \w*PROTOCOL\w* = )\d+/g, to: "$1999" };

export interface Outcome {
  /** The exit code, or the signal that ended the process. */
  readonly exit: number | string;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs Node to its end. A process that hangs gets SIGTERM after two minutes. */
export function runNode(args: readonly string[], cwd: string): Promise<Outcome> {
  return new Promise((resolve) => {
    execFile(process.execPath, args, { cwd, timeout: 120_000 }, (error, stdout, stderr) => {
      resolve({ exit: error === null ? 0 : (error.signal ?? error.code ?? error.message), stdout, stderr });
    });
  });
}
