import { getOrMake, Queue } from "../runtime/index.js";
import type { Call } from "./call.js";

/** The calls that name one key. */
interface Line {
  key: string;
  /** Or questions: both are never under way together. */
  hasCommands: boolean;
  underWay: number;
  readonly waiting: Call[];
}

const NONE: readonly Call[] = [];
/** Lines of so many keys are kept when they are empty: a small Map that is always filled and emptied costs more. */
const KEPT_LINES = 64;

/**
 * Keeps the order of a client's calls where they name the same key. Commands and questions travel apart, so a question
 * waits for the earlier commands, and a command for the earlier questions. Calls without a key wait for nothing.
 */
export class KeyOrder {
  readonly #lines = new Map<string, Line>();
  /** Most clients make one call after the other. They never need a second line, and no Map. */
  #first = lineFor("");

  /** Returns whether the call may go now; if not, `leave` will name it. */
  enter(call: Call): boolean {
    const { key, isCommand } = call;
    if (key === undefined) return true;
    const line = this.#lineOf(key);
    if (line.underWay === 0 || (line.hasCommands === isCommand && line.waiting.length === 0)) {
      line.hasCommands = isCommand;
      line.underWay++;
    } else {
      call.isHeld = true;
      line.waiting.push(call);
    }
    return !call.isHeld;
  }

  #lineOf(key: string): Line {
    const first = this.#first;
    if (this.#lines.size === 0) {
      if (first.underWay === 0) first.key = key;
      if (first.key === key) return first;
      this.#lines.set(first.key, first);
      this.#first = lineFor("");
    }
    return getOrMake(this.#lines, key, () => lineFor(key));
  }

  /** The call is over. Returns those that may go now. */
  leave({ key, isHeld }: Call): readonly Call[] {
    if (key === undefined || isHeld) return NONE;
    const line = this.#lineOf(key);
    if (--line.underWay > 0 || (line.waiting.length === 0 && this.#lines.size <= KEPT_LINES)) return NONE;
    const released: Call[] = [];
    for (let next = line.waiting[0]; next !== undefined; next = line.waiting[0]) {
      if (!next.isOver) {
        if (released.length > 0 && next.isCommand !== line.hasCommands) break;
        line.hasCommands = next.isCommand;
        next.isHeld = false;
        released.push(next);
      }
      line.waiting.shift();
    }
    line.underWay = released.length;
    if (released.length === 0 && this.#lines.size > KEPT_LINES) this.#lines.delete(key);
    return released;
  }
}

const lineFor = (key: string): Line => ({ key, hasCommands: false, underWay: 0, waiting: [] });

/** Holds back a client's calls until earlier questions that must go first have ended. Those questions wait for nothing. */
export class Gate {
  /** In the order in which they were made. The first one is a question that has not ended. */
  readonly #calls = new Queue<Call>();

  close(question: Call): void {
    this.#calls.push(question);
  }

  /** Returns whether the call may go now; if not, `open` will name it. */
  enter(call: Call): boolean {
    // A question without a key keeps no order, and the one that keeps a lease up must never wait.
    if (this.#calls.length === 0 || !(call.isCommand || call.key !== undefined)) return true;
    call.isHeld = true;
    this.#calls.push(call);
    return false;
  }

  /** Call it when a call is over. Returns those that may go now. */
  open(): readonly Call[] {
    if (this.#calls.length === 0) return NONE;
    const released: Call[] = [];
    for (let next = this.#calls.at(0); next !== undefined && (next.isOver || next.isHeld); next = this.#calls.at(0)) {
      this.#calls.shift();
      if (next.isOver) continue;
      next.isHeld = false;
      released.push(next);
    }
    return released;
  }
}
