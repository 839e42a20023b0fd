// Collects what the programs of a `simulateStore` run print, for the message and the HTML page of a failure.

import { format, stripVTControlCharacters } from "node:util";

import { getOrMake } from "../runtime/index.js";
import type { RunRecorder } from "../sim/internal.js";
import type { Member } from "./machines.js";

const LAST_LINES = 4;
const CONSOLE_METHODS = ["debug", "error", "info", "log", "warn"] as const;

export class Output {
  /** The last lines of each machine that has printed any. */
  readonly lastLines = new Map<Member, string[]>();
  readonly #recorder: RunRecorder | undefined;
  /** The text after each machine's last line break. */
  readonly #unfinished = new Map<Member, string>();

  constructor(recorder: RunRecorder | undefined) {
    this.#recorder = recorder;
  }

  /** Only a recorded run keeps anything. */
  write(member: Member, text: string): void {
    if (this.#recorder === undefined) return;
    const lines = stripVTControlCharacters((this.#unfinished.get(member) ?? "") + text).split(/\r?\n/);
    this.#unfinished.set(member, lines.pop() as string);
    const last = getOrMake(this.lastLines, member, () => []);
    for (const line of lines) {
      this.#recorder.output(member.actor, line);
      if (last.push(line) > LAST_LINES) last.shift();
    }
  }

  /** Ends the lines that have no line break yet. */
  flush(): void {
    for (const [member, text] of this.#unfinished) if (text !== "") this.write(member, "\n");
  }

  /**
   * The programs of `spawn` share the test's console. This copies what they log, until the returned function is called.
   */
  copyConsole(callingProgram: () => Member | undefined): () => void {
    const restores = CONSOLE_METHODS.map((name) => {
      const original = console[name];
      const copy = (...args: unknown[]): void => {
        const member = callingProgram();
        if (member !== undefined) this.write(member, `${format(...args)}\n`);
        original.apply(console, args);
      };
      console[name] = copy;
      return () => console[name] === copy && (console[name] = original);
    });
    return () => restores.forEach((restore) => restore());
  }
}
