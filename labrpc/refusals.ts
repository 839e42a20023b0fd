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
  readonly #recent: { end: string; method: string; why: string }[] = [];
  readonly #missingServices = new Set<string>();
  /** The time of the last refusal, or -Infinity if no outage is in progress. */
  #lastRefusalMs = -Infinity;
  /** For how long the network has been refusing calls without answering any. */
  outageMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records that a call of `method` through the endpoint named `end` could not be served. */
  add(end: string, method: string, why: string): void {
    this.#recent.push({ end, method, why });
    if (this.#recent.length > MAX_KEPT) this.#recent.shift();

    // A caller may give the network a minimal clock, with `setTimeout` but no `now`. Outages then have no length.
    const nowMs = this.#clock.now?.() ?? 0;
    const pauseMs = nowMs - this.#lastRefusalMs;
    // If no outage is in progress, the pause is Infinity.
    const beginsOutage = pauseMs > MAX_RETRY_PAUSE_MS;
    this.outageMs = beginsOutage ? 0 : this.outageMs + pauseMs;
    this.#lastRefusalMs = nowMs;
  }

  /** Records a server's error, and warns once of each missing service. */
  addError(end: string, method: string, server: string, error: RemoteError): void {
    this.add(end, method, error.message);
    // The error of a handler that threw is worth listing. But the handler was reached, so the outage is over.
    if (error.code === "HANDLER_FAILED") this.onAnswer();
    if (error.code === "UNKNOWN_SERVICE") this.#warnOfMissingService(method, server, error);
  }

  #warnOfMissingService(method: string, server: string, error: RemoteError): void {
    const service = method.slice(0, method.lastIndexOf("."));
    if (this.#missingServices.has(service)) return;
    this.#missingServices.add(service);

    // The warning reads `server "s1" has no service "Raft" ...`. `warnOutsideRun` emits it only once the simulator has
    // paused, so that a listener for warnings cannot change the run.
    const advice = "Register every service, as in new Server(kv.service, kv.raft.service)";
    warnOutsideRun(`server "${server}" has ${error.message}. ${advice}`);
  }

  /** Ends the current outage, because a call has reached its handler. */
  onAnswer(): void {
    this.#lastRefusalMs = -Infinity;
    this.outageMs = 0;
  }

  describe(): string[] {
    return [...new Set(this.#recent.map(({ end, method, why }) => `"${method}" through end "${end}": ${why}`))];
  }
}
