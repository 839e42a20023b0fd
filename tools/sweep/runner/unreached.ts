// Lists the product's code that no run of the sweep has entered, from the V8 coverage that code-watch.ts collects.

import { readFileSync } from "node:fs";

import { ENGINE_NAMES, type EngineName } from "../index.js";
import type { RunCode } from "./code-watch.js";

/** A function or a branch that no run has entered. */
export interface Unreached {
  /** The path of the compiled file, such as "raft/core/leader.js". */
  readonly file: string;
  /** If the file has been bundled: the path of its chunk, to which `line` then refers. */
  readonly chunk?: string;
  readonly line: number;
  /** The beginning of the unreached code. */
  readonly text: string;
}

const ROOT = new URL("../../../", import.meta.url);
const LONGEST_TEXT = 90;
/** The modules that run inside a simulated server or client. */
const PRODUCT = /^(raft|paxos|consensus|service|kvraft|shards|storage)\//;
/** The bundler writes this comment above each module of a chunk. */
const MODULE_HEADER = /^\/\/ (?:dist|\S*node_modules)\/(\S+)\n/gm;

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
      const known = this.#ran.get(file);
      if (known === undefined) {
        this.#ran.set(file, ran);
      } else {
        for (let i = 0; i < ran.length; i++) (known[i] as number) |= ran[i] as number;
      }
    }
  }

  get unreached(): Unreached[] {
    return [...this.#ran]
      .flatMap(([file, ran]) => modulesIn(file, ran, readFileSync(new URL(file, ROOT), "utf8")))
      .filter(({ file }) => this.#isInScope(file))
      .sort((a, b) => (a.file < b.file ? -1 : 1))
      .flatMap(({ ran, source, linesBefore, ...place }) =>
        gapsIn(ran, source).map(({ line, text }) => ({ ...place, line: linesBefore + line, text })),
      );
  }

  #isInScope(file: string): boolean {
    // The ordinary sweep covers the layers beneath shards/.
    return PRODUCT.test(file) && !isElsewhere(file, this.#engine) && file.startsWith("shards/") === this.#isSharded;
  }
}

interface CoveredModule extends Pick<Unreached, "file" | "chunk"> {
  readonly linesBefore: number;
  readonly ran: Uint8Array;
  readonly source: string;
}

/** Splits a chunk of the bundle into its modules. Any other file is one module. */
function modulesIn(file: string, ran: Uint8Array, source: string): CoveredModule[] {
  const headers = [...source.matchAll(MODULE_HEADER)];
  if (headers.length === 0) return [{ file, linesBefore: 0, ran, source }];
  return headers.map((header, i) => {
    const [line, name = ""] = header;
    const start = header.index + line.length;
    const end = headers[i + 1]?.index;
    const linesBefore = source.slice(0, start).split("\n").length - 1;
    return { file: name, chunk: file, linesBefore, ran: ran.subarray(start, end), source: source.slice(start, end) };
  });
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
