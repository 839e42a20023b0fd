import type { RunRecord } from "../../../sim/index.js";
import type { Outside } from "../../../tools/demo/display.js";

/** A fake environment in which a sleep takes no time. */
export class FakeOutside implements Outside {
  printed = "";
  slept = 0;
  restore: (() => void) | undefined;
  readonly files = new Map<string, string>();
  /** Ctrl-C comes at this sleep. */
  interruptAt = Infinity;
  readonly #stop = new AbortController();
  readonly stop = this.#stop.signal;
  /** The scripted key presses and their times. If there are any, `listen` is available. */
  keys: readonly (readonly [atMs: number, key: string])[] = [];
  suspended = 0;
  #onKey: ((key: string) => void) | null = null;
  readonly output;

  constructor(isTTY: boolean) {
    const write = (text: string): void => void (this.printed += text);
    this.output = { isTTY, color: isTTY, columns: 80, rows: 24, write };
  }

  get listen(): Outside["listen"] {
    if (this.keys.length === 0) return null;
    return (onKey) => {
      this.#onKey = onKey;
      return () => {
        this.#onKey = null;
      };
    };
  }

  get isListening(): boolean {
    return this.#onKey !== null;
  }

  suspend(): Promise<void> {
    this.suspended++;
    return Promise.resolve();
  }

  now(): number {
    return this.slept;
  }

  sleep(ms: number): Promise<void> {
    const before = this.slept;
    this.slept += ms;
    for (const [atMs, key] of this.keys) if (atMs > before && atMs <= this.slept) this.#onKey?.(key);
    if (this.slept >= this.interruptAt) this.#stop.abort();
    return Promise.resolve();
  }

  inspectorHtml({ title }: RunRecord): string {
    return `page: ${title}`;
  }

  onExit(restore: () => void): void {
    this.restore = restore;
  }

  writeFile(path: string, text: string): void {
    this.files.set(path, text);
  }
}
