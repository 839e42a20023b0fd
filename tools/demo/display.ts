// The terminal output of the demo (`npm start`). The simulation calls `Display.pause` at fixed steps of simulated time.
// That call draws the cluster, handles the keyboard, and sleeps so that the run keeps pace with real time.

import type { Pace, RunRecord } from "../../sim/internal.js";
import type { EventLog } from "./event-log.js";
import { isKeyAction, STEP_MS, type KeyControls } from "./key-controls.js";
import type { DemoOptions } from "./options.js";
import { plainLine, renderFrame, titleLine, type Frame } from "./view.js";

/** The terminal or stream to which the demo prints. */
export interface Output {
  readonly isTTY: boolean;
  readonly columns: number;
  readonly rows: number;
  /** Whether to use colours. It is never true without a terminal. */
  readonly color: boolean;
  write(text: string): void;
}

/** The real environment (terminal and clock), as far as the demo needs it. */
export interface Outside {
  readonly output: Output;
  /**
   * Calls `onKey` for each key press, and returns a function that stops listening. It is null if there is no keyboard.
   */
  readonly listen: ((onKey: (key: string) => void) => () => void) | null;
  /** Suspends the process, as Ctrl-Z does. Resolves when the shell resumes it. */
  suspend(): Promise<void>;
  /** Aborted when the user asks to end the run. */
  readonly stop: AbortSignal;
  /** Returns the real time in milliseconds, on a monotonic clock. */
  now(): number;
  sleep(ms: number): Promise<void>;
  /** Registers `restore` to be called when the process exits, for whatever reason. */
  onExit(restore: () => void): void;
  writeFile(path: string, text: string): void;
  /** Returns an HTML page with the timeline view of a run. */
  inspectorHtml(record: RunRecord): string;
}

/** The real time between two frames of the live view. */
const FRAME_MS = 100;
/**
 * The step of a --fast run without key presses. A call of `pause` costs as much as 100 simulated events, so such a run
 * calls it only to print.
 */
const FAST_STEP_MS = 1000;
/** The interval at which a paused simulation polls the keyboard. */
const KEY_MS = 30;
/** If the simulation falls further behind real time than this, as after a suspend, it does not try to catch up. */
const MAX_LAG_MS = 500;
const SLOWEST = 1 / 16;
const FASTEST = 8;
const CTRL_Z = "\x1a";

/** These escape sequences enter and leave the alternate screen, and hide and show the cursor. */
const ENTER = "\x1b[?1049h\x1b[?25l";
const LEAVE = "\x1b[?25h\x1b[?1049l";
const HOME = "\x1b[H";
const CLEAR_TO_END_OF_LINE = "\x1b[K";
const CLEAR_BELOW = "\x1b[J";

/**
 * Shows a run at a speed that the user can follow. The live view redraws itself on the terminal's alternate screen, so
 * it leaves no trace when it closes. Without a terminal, or with `--fast`, events are printed as lines instead.
 */
export class Display implements Pace {
  readonly everyMs: number;
  readonly #options: DemoOptions;
  readonly #outside: Outside;
  readonly #eventLog: EventLog;
  readonly #controls: KeyControls;
  readonly #isLive: boolean;
  /** Stops reading keys. It is set only while the alternate screen is open. */
  #close: (() => void) | undefined;
  /** The keys that were pressed and are not yet handled. */
  #keys: string[] = [];
  #isPaused = false;
  #speed = 1;
  #hasTitle = false;
  #printed = 0;
  #drawnAt = -Infinity;
  /** A real time and the simulated time that corresponds to it. Pacing is measured from this pair. */
  #anchor: { readonly wallMs: number; readonly nowMs: number } | undefined;

  constructor(options: DemoOptions, outside: Outside, eventLog: EventLog, controls: KeyControls) {
    this.everyMs = options.fast && options.keys.length === 0 ? FAST_STEP_MS : STEP_MS;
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
    if (this.#isLive) {
      await this.#show(nowMs);
    } else {
      this.#printEvents();
    }
    if (!this.#options.fast) await this.#keepPace(nowMs);
  };

  /** Whether the events vanish with the live view. Those of a script do not, because `printRest` prints them all. */
  get erasesEvents(): boolean {
    return this.#isLive && !this.#eventLog.isScripted;
  }

  /** Prints the remaining events after the run. */
  printRest(): void {
    if (!this.erasesEvents) this.#printEvents();
  }

  #printEvents(): void {
    const { events } = this.#eventLog;
    if (!this.#hasTitle) this.print([titleLine(this.#options), ""]);
    this.#hasTitle = true;
    this.print(events.slice(this.#printed).map(plainLine));
    this.#printed = events.length;
  }

  print(lines: readonly string[]): void {
    if (lines.length > 0) this.#outside.output.write(lines.map((line) => `${line}\n`).join(""));
  }

  /** Leaves the alternate screen and restores the terminal. */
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

  /** Handles the keys that were pressed since the last call. Returns whether there were any. */
  async #obey(nowMs: number): Promise<boolean> {
    const keys = this.#keys;
    this.#keys = [];
    for (const key of keys) {
      if (key === " ") {
        this.#isPaused = !this.#isPaused;
      } else if (key === "+" || key === "=") {
        this.#speed = Math.min(FASTEST, this.#speed * 2);
      } else if (key === "-") {
        this.#speed = Math.max(SLOWEST, this.#speed / 2);
      } else if (isKeyAction(key) && !this.#eventLog.isScripted) {
        this.#controls.press({ key, atMs: nowMs }, this.#eventLog.servers);
      } else if (key === CTRL_Z) {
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
    if (aheadMs > 0) {
      await this.#outside.sleep(aheadMs);
    } else if (aheadMs < -MAX_LAG_MS) {
      this.#anchor = { wallMs, nowMs };
    }
  }
}
