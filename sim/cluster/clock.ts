import { Internal, InvalidArgumentError, sleepOn, type Clock, type TimerHandle } from "../../runtime/index.js";

interface Timer {
  /** The time at which the timer is due, on this machine's clock. */
  readonly at: number;
  /** The callback, or null once the timer has fired or been cancelled. */
  fn: (() => void) | null;
  /** The underlying timer on the simulation's clock, or null if the timer is never due or the machine is suspended. */
  handle: TimerHandle | null;
}

/**
 * The clock of one machine. It may drift and jump relative to virtual time, but a process sees it as monotonic: after a
 * backward jump it stands still until it has caught up. Each boot (one run of the machine's process) gets its own view,
 * from `boot`. Its timers are cancelled by `halt`, when that boot ends.
 */
export class MachineClock {
  readonly #simClock: Clock;
  readonly #gate: (act: () => void) => void;
  readonly #processor: { readonly busyMs: number } | null;
  // The raw time includes drift and jumps, and may go backward. It was `#baseMs` at the virtual time `#baseSimMs`, and
  // has since advanced by `#rate` ms for each virtual ms.
  #rate = 1;
  #baseSimMs = 0;
  #baseMs = 0;
  /** The latest time returned during this boot, which keeps the clock monotonic. */
  #floorMs = 0;
  #boot = 0;
  /** The virtual time at which the present suspend began, and the total duration of the earlier ones. */
  #suspendedAt: number | null = null;
  #suspendedMs = 0;
  readonly #timers = new Set<Timer>();

  /**
   * Timer callbacks pass through `gate`, which may delay them. Virtual time stands still while code runs, so this clock
   * adds the time for which `processor` has been busy.
   */
  constructor(simClock: Clock, gate: (act: () => void) => void, processor: { readonly busyMs: number } | null = null) {
    this.#simClock = simClock;
    this.#gate = gate;
    this.#processor = processor;
  }

  now(): number {
    const now = this.#rawNow() + (this.#processor === null ? 0 : this.#processor.busyMs * this.#rate);
    if (now > this.#floorMs) this.#floorMs = now;
    return this.#floorMs;
  }

  /** @internal Returns the time as a wall clock shows it, which does follow a backward jump, and includes suspends. */
  wallMs(): number {
    const now = this.now();
    const rawNow = this.#rawNow();
    // `now` is ahead of the raw time after a backward jump, or while the CPU is busy. The wall clock then shows the raw
    // time. A lead of less than 1 ms is taken for a rounding error.
    const agreesWithRaw = now - rawNow < 1;
    return (agreesWithRaw ? now : rawNow) + this.suspendedMs();
  }

  /** @internal Returns the total time for which the machine has been suspended. */
  suspendedMs(): number {
    return this.#suspendedMs + (this.#suspendedAt === null ? 0 : this.#simClock.now() - this.#suspendedAt);
  }

  /** @internal Stops or restarts this clock and its timers. */
  setSuspended(isSuspended: boolean): void {
    if (isSuspended === (this.#suspendedAt !== null)) return;
    const baseMs = this.#rawNow();
    this.#suspendedMs = this.suspendedMs();
    this.#suspendedAt = isSuspended ? this.#simClock.now() : null;
    this.#continueFrom(baseMs, this.#rate);
  }

  get rate(): number {
    return this.#rate;
  }

  /**
   * Sets the clock's rate and makes it jump by `jumpMs`, backward if that is negative.
   * @throws InvalidArgumentError
   */
  change(rate: number, jumpMs = 0): void {
    if (!(rate >= 0) || !Number.isFinite(jumpMs)) {
      throw new InvalidArgumentError(
        `clock.change needs a rate of 0 or more and a jump in ms, not ${rate} and ${jumpMs}`,
      );
    }
    this.#continueFrom(this.#rawNow() + jumpMs, rate);
  }

  /** Sets the raw time and its rate, and reschedules all timers to match. */
  #continueFrom(baseMs: number, rate: number): void {
    this.#baseMs = baseMs;
    this.#baseSimMs = this.#simClock.now();
    this.#rate = rate;
    for (const timer of this.#timers) {
      if (timer.handle !== null) this.#simClock.clearTimeout(timer.handle);
      this.#schedule(timer);
    }
  }

  /** Ends the current boot, and returns the clock for a new one. */
  boot(): Clock {
    this.halt();
    this.#floorMs = 0;
    const boot = this.#boot;
    const clock: Clock = {
      now: () => this.now(),
      setTimeout: (fn, ms) => this.#setTimer(boot, fn, ms),
      clearTimeout: (handle) => this.#clearTimer(handle as Timer),
      sleep: (ms, signal) => sleepOn(clock, ms, signal),
      // The scheduler drains all microtasks between two events, so a timer without delay runs after them.
      [Internal.afterMicrotasks]: (fn) => void this.#setTimer(boot, fn, 0),
    };
    return clock;
  }

  /** Cancels all timers of the current boot. */
  halt(): void {
    this.#boot++;
    for (const timer of this.#timers) {
      timer.fn = null;
      if (timer.handle !== null) this.#simClock.clearTimeout(timer.handle);
    }
    this.#timers.clear();
  }

  /** Returns the time with its drift and jumps. Unlike `now`, it may go backward. */
  #rawNow(): number {
    if (this.#suspendedAt !== null) return this.#baseMs;
    return this.#baseMs + (this.#simClock.now() - this.#baseSimMs) * this.#rate;
  }

  #setTimer(boot: number, fn: () => void, ms: number): TimerHandle {
    const timer: Timer = { at: this.now() + (ms > 0 ? ms : 0), fn, handle: null };
    if (boot !== this.#boot || timer.at === Infinity) return timer;
    this.#timers.add(timer);
    this.#schedule(timer);
    return timer;
  }

  #schedule(timer: Timer): void {
    timer.handle = null;
    if (this.#suspendedAt !== null) return;

    // The delay is measured from the raw time, not from `now`. After a backward jump `now` stands still, and reaches
    // `timer.at` only when the raw time does.
    const delayMs = (timer.at - this.#rawNow()) / this.#rate;
    timer.handle = this.#simClock.setTimeout(() => this.#gate(() => this.#fire(timer)), delayMs);
  }

  #fire(timer: Timer): void {
    const { fn } = timer;
    if (fn === null) return;
    timer.fn = null;
    this.#timers.delete(timer);
    // Despite rounding, a timer's callback must not read a time before its due time.
    if (timer.at > this.#floorMs) this.#floorMs = timer.at;
    fn();
  }

  #clearTimer(timer: Timer): void {
    if (timer.fn === null) return;
    timer.fn = null;
    this.#timers.delete(timer);
    if (timer.handle !== null) this.#simClock.clearTimeout(timer.handle);
  }
}
