import { Child, type ChildOptions } from "./child.js";

export type Json = Readonly<Record<string, unknown>>;

export interface ProgramOptions extends Pick<
  ChildOptions,
  "name" | "cwd" | "env" | "hasGroup" | "logFile" | "onErrorLine"
> {
  /** The script of the `kvraft` command. */
  readonly script: string;
  /** Flags for Node.js itself. */
  readonly nodeFlags?: readonly string[];
  /** A wrapper command. It receives the program's command as further arguments, and must exec it. */
  readonly starter?: readonly string[] | undefined;
}

/** A `kvraft --json` process, which prints one event on each line. */
export class Program extends Child {
  /** The length of the standard output that `event` has consumed. */
  #consumed = 0;

  constructor(args: readonly string[], options: ProgramOptions) {
    const { script, nodeFlags = [], starter = [], ...childOptions } = options;
    const [file, ...rest] = [...starter, process.execPath, ...nodeFlags, script, ...args, "--json"];
    super(file, rest, { name: "kvraft", ...childOptions, hasChannel: true });
  }

  /** The log so far, which `kvraft` writes to its standard error. */
  get errors(): string {
    return this.stderr;
  }

  /** Resolves to the next event that fits, and drops those before it. Throws if the process ends first. */
  async event(fits: (event: Json) => boolean): Promise<Json> {
    for (;;) {
      const end = this.stdout.indexOf("\n", this.#consumed);
      if (end < 0) {
        await this.moreOutput();
        continue;
      }
      const event = JSON.parse(this.stdout.slice(this.#consumed, end)) as Json;
      this.#consumed = end + 1;
      if (fits(event)) return event;
    }
  }
}
