import { warnOutsideRun, type Clock } from "../runtime/index.js";
import type { RemoteError } from "./errors.js";

const MAX_KEPT = 5;
/** A refusal that follows a longer pause than this is not taken for a retry, and begins a new outage. */
const MAX_RETRY_PAUSE_MS = 120_000;

/**
 * Records the last calls that a simulated network could not serve, so that a stuck simulation can list them. Raft and
 * the Clerk retry such calls silently, which would hide a wiring mistake such as an endpoint that was never enabled.
 */
export class Refusals {
  readonly #clock: Clock;
  readonly #last: { end: string; method: string; why: string }[] = [];
  readonly #missingServices = new Set<string>();
  #lastRefusalMs = -Infinity;
  /** For how long the network has been refusing calls without answering any. */
  outageMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(end: string, method: string, why: string): void {
    if (this.#last.push({ end, method, why }) > MAX_KEPT) this.#last.shift();
    // A network that only delays calls can run on a clock that has nothing but timers.
    const nowMs = this.#clock.now?.() ?? 0;
    const pauseMs = nowMs - this.#lastRefusalMs;
    this.outageMs = pauseMs > MAX_RETRY_PAUSE_MS ? 0 : this.outageMs + pauseMs;
    this.#lastRefusalMs = nowMs;
  }

  /** Records a server's error, and warns once of each missing service. */
  addError(end: string, method: string, server: string, error: RemoteError): void {
    this.add(end, method, error.message);
    // A handler that throws was reached, so the network is not refusing calls.
    if (error.code === "HANDLER_FAILED") this.onAnswer();
    const service = method.slice(0, method.lastIndexOf("."));
    if (error.code !== "UNKNOWN_SERVICE" || this.#missingServices.has(service)) return;
    this.#missingServices.add(service);
    const advice = "Register every service, as in new Server(kv.service, kv.raft.service)";
    warnOutsideRun(`server "${server}" has ${error.message}. ${advice}`);
  }

  onAnswer(): void {
    this.#lastRefusalMs = -Infinity;
    this.outageMs = 0;
  }

  describe(): string[] {
    return [...new Set(this.#last.map(({ end, method, why }) => `"${method}" through end "${end}": ${why}`))];
  }
}
