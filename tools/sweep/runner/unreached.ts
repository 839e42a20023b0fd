import { readFileSync } from "node:fs";

import { ENGINE_NAMES, type EngineName } from "../index.js";
import type { RunCode } from "./code-watch.js";

/** A function or a branch that no run has entered. */
export interface Unreached {
  /** The path of the compiled file, such as "raft/core/leader.js". */
  readonly file: string;
  readonly line: number;
  /** The beginning of the unreached code. */
  readonly text: string;
}

const ROOT = new URL("../../../", import.meta.url);
const LONGEST_TEXT = 90;

/** Code that no sweep on this engine can reach. */
function isElsewhere(file: string, engine: EngineName): boolean {
  const others = ENGINE_NAMES.filter((name) => name !== engine);
  return file.startsWith("paxos/registers/") || others.some((name) => file.startsWith(`${name}/`));
}

/** Merges the code coverage of several threads. */
export class CodeTally {
  readonly #engine: EngineName;
  readonly #isSharded: boolean;
  readonly #ran = new Map<string, Uint8Array>();

  constructor(engine: EngineName, isSharded = false) {
    this.#isSharded = isSharded;
    this.#engine = engine;
  }

  add(code: RunCode): void {
    for (const [file, ran] of Object.entries(code)) {
      // The ordinary sweep covers the layers beneath shards/.
      if (isElsewhere(file, this.#engine) || file.startsWith("shards/") !== this.#isSharded) continue;
      const known = this.#ran.get(file);
      if (known === undefined) this.#ran.set(file, ran);
      else for (let i = 0; i < ran.length; i++) (known[i] as number) |= ran[i] as number;
    }
  }

  get unreached(): Unreached[] {
    return [...this.#ran].sort(([a], [b]) => (a < b ? -1 : 1)).flatMap(([file, ran]) => unreachedIn(file, ran));
  }
}

function unreachedIn(file: string, ran: Uint8Array): Unreached[] {
  return gapsIn(ran, readFileSync(new URL(file, ROOT), "utf8")).map((gap) => ({ file, ...gap }));
}

/** Returns the position and first characters of each gap in `ran`. */
export function gapsIn(ran: Uint8Array, source: string): Omit<Unreached, "file">[] {
  const gaps: Omit<Unreached, "file">[] = [];
  for (let start = ran.indexOf(0); start >= 0;) {
    const end = ran.indexOf(1, start);
    const rest = source.slice(start, end < 0 ? ran.length : end);
    // Skip gaps that hold only punctuation, such as the closing brace of a block that always exits early.
    const code = /[^\s{}();,]/.exec(rest);
    if (code !== null) {
      const line = source.slice(0, start + code.index).split("\n").length;
      const lineStart = source.lastIndexOf("\n", start + code.index) + 1;
      const text = source.slice(lineStart).split("\n", 1)[0] as string;
      gaps.push({ line, text: text.trim().slice(0, LONGEST_TEXT) });
    }
    start = end < 0 ? -1 : ran.indexOf(0, end);
  }
  return gaps;
}
