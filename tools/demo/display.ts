import type { Pace, RunRecord } from "../../sim/internal.js";
import type { EventLog } from "./event-log.js";
import { isKeyAction, STEP_MS, type KeyControls } from "./key-controls.js";
import type { DemoOptions } from "./options.js";
import { plainLine, renderFrame, statusLine, type Frame } from "./view.js";

/** Where the demo prints. */
export interface Output {
  readonly isTTY: boolean;
  readonly columns: number;
  readonly rows: number;
  /** Whether colours are wanted, which takes a terminal, too. */
  readonly color: boolean;
  write(text: string): void;
}

/** The real environment (terminal and clock), as far as the demo needs it. */
export interface Outside {
  readonly output: Output;
  /** Has `onKey` called for each key that a person presses, until the function that this returns is called. Null: nobody can. */
  readonly listen: ((onKey: (key: string) => void) => () => void) | null;
  /** Gives the terminal back to the shell; resolves when the shell lets the demo go on. */
  suspend(): Promise<void>;
  /** Aborted when a person wants the run to end. */
  readonly stop: AbortSignal;
  /** Milliseconds of the wall clock since any fixed moment. */
  now(): number;
  sleep(ms: number): Promise<void>;
  /** Has `restore` called when the process ends, however it does. */
  onExit(restore: () => void): void;
  writeFile(path: string, text: string): void;
  /** A page for the browser that shows a run. */
  inspectorHtml(record: RunRecord): string;
}

/** Time on the wall clock between two frames, and simulated time between two lines where there is no live view. */
const FRAME_MS = 100;
const STATUS_EVERY_MS = 5000;
/** The interval at which a paused simulation polls the keyboard. */
const KEY_MS = 30;
/** A process that is further behind the wall clock than this (it was stopped for a while) does not rush to catch up. */
const MAX_LAG_MS = 500;
const SLOWEST = 1 / 16;
const FASTEST = 8;
const CTRL_Z = "\x1a";

const ENTER = "\x1b[?1049h\x1b[?25l";
const LEAVE = "\x1b[?25h\x1b[?1049l";
const HOME = "\x1b[H";
const CLEAR_TO_END_OF_LINE = "\x1b[K";
const CLEAR_BELOW = "\x1b[J";

/**
 * Shows a run as fast as a person can follow: on the terminal's second screen, drawn over itself in place and gone
 * without a trace when it is closed; or as lines, where there is no terminal or nobody wants to wait.
 */
export class Display implements Pace {
  readonly everyMs = STEP_MS;
  readonly #options: DemoOptions;
  readonly #outside: Outside;
  readonly #eventLog: EventLog;
  readonly #controls: KeyControls;
  readonly #isLive: boolean;
  /** Given while the second screen is open: stops reading keys. */
  #close: (() => void) | undefined;
  /** Pressed, and not dealt with yet. */
  #keys: string[] = [];
  #isPaused = false;
  #speed = 1;
  #printed = 0;
  #drawnAt = -Infinity;
  /** The wall clock and the simulated time that go together, once the run has begun. */
  #anchor: { readonly wallMs: number; readonly nowMs: number } | undefined;

  constructor(options: DemoOptions, outside: Outside, eventLog: EventLog, controls: KeyControls) {
    this.#options = options;
    this.#outside = outside;
    this.#eventLog = eventLog;
    this.#controls = controls;
    this.#isLive = outside.output.isTTY && !options.fast;
    outside.onExit(() => this.close());
  }

  readonly pause = async (nowMs: number): Promise<void> => {
    for (const press of this.#options.keys) {
      if (press.atMs === nowMs) this.#controls.press(press, this.#eventLog.servers);
    }
    if (this.#isLive) await this.#show(nowMs);
    else {
      this.printEvents();
      if (nowMs % STATUS_EVERY_MS === 0) this.print([statusLine(this.#frame(nowMs))]);
    }
    if (!this.#options.fast) await this.#keepPace(nowMs);
  };

  /** What no line was printed for; beside a live view there are no such lines. */
  printEvents(): void {
    if (this.#isLive) return;
    const { events } = this.#eventLog;
    this.print(events.slice(this.#printed).map(plainLine));
    this.#printed = events.length;
  }

  print(lines: readonly string[]): void {
    if (lines.length > 0) this.#outside.output.write(lines.map((line) => `${line}\n`).join(""));
  }

  /** Gives the terminal back as it was. */
  close(): void {
    if (this.#close === undefined) return;
    this.#close();
    this.#close = undefined;
    this.#outside.output.write(LEAVE);
  }

  /** Draws the cluster, and handles key presses for as long as it is paused. */
  async #show(nowMs: number): Promise<void> {
    const outside = this.#outside;
    const before = this.#controls.pressed.length;
    do {
      const hasChanged = await this.#obey(nowMs);
      const waiting = this.#controls.pressed.length - before;
      if (hasChanged || outside.now() - this.#drawnAt >= FRAME_MS) this.#draw({ ...this.#frame(nowMs), waiting });
      if (this.#isPaused) await outside.sleep(KEY_MS);
    } while (this.#isPaused && !outside.stop.aborted);
  }

  /** Does what the keys say that were pressed since the last time. */
  async #obey(nowMs: number): Promise<boolean> {
    const keys = this.#keys;
    this.#keys = [];
    for (const key of keys) {
      if (key === " ") this.#isPaused = !this.#isPaused;
      else if (key === "+" || key === "=") this.#speed = Math.min(FASTEST, this.#speed * 2);
      else if (key === "-") this.#speed = Math.max(SLOWEST, this.#speed / 2);
      else if (isKeyAction(key)) this.#controls.press({ key, atMs: nowMs }, this.#eventLog.servers);
      else if (key === CTRL_Z) {
        this.close();
        await this.#outside.suspend();
      }
    }
    if (keys.length > 0) this.#anchor = undefined;
    return keys.length > 0;
  }

  #frame(nowMs: number): Frame {
    return {
      ...this.#options,
      nowMs,
      servers: this.#eventLog.servers,
      eventLog: this.#eventLog,
      speed: this.#isPaused ? 0 : this.#speed,
      hasKeys: this.#outside.listen !== null,
    };
  }

  #draw(frame: Frame): void {
    const { columns: width, rows: height, color } = this.#outside.output;
    const lines = renderFrame(frame, { width, height, color }).map((line) => `${line}${CLEAR_TO_END_OF_LINE}\r\n`);
    const opening = this.#close === undefined ? ENTER : "";
    this.#close ??= this.#outside.listen?.((key) => void this.#keys.push(key)) ?? ((): void => {});
    this.#outside.output.write(opening + HOME + lines.join("") + CLEAR_BELOW);
    this.#drawnAt = this.#outside.now();
  }

  async #keepPace(nowMs: number): Promise<void> {
    const wallMs = this.#outside.now();
    this.#anchor ??= { wallMs, nowMs };
    const aheadMs = (nowMs - this.#anchor.nowMs) / this.#speed - (wallMs - this.#anchor.wallMs);
    if (aheadMs > 0) await this.#outside.sleep(aheadMs);
    else if (aheadMs < -MAX_LAG_MS) this.#anchor = { wallMs, nowMs };
  }
}
