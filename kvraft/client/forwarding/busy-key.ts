// The state of read forwarding (read-forwarding.ts) for one *busy* key: a key on which a read has had to wait for
// earlier calls of its Clerk. A Clerk answers such a read from the results of its writes, so that later writes need not
// wait.

import type { Call, Ending } from "../../../service/internal.js";
import { Answerer } from "./answerer.js";
import type { JointTurn } from "./joint-turn.js";
import { LoggedGets } from "./logged-gets.js";
import { Prober } from "./prober.js";
import { abandon, Step, type Host } from "./step.js";

/**
 * The calls of one Clerk on one key, from the first read that has to wait until every caller has its result. Each call
 * is a `Step`, and the work is divided among three parts:
 * - The `Prober` reads the key once for all waiting reads, so that the writes behind them can be sent.
 * - `LoggedGets` reads the key between two writes, if a read needs more than their results reveal.
 * - The `Answerer` computes the results of the reads, and gives all callers their results in order.
 */
export class BusyKey {
  readonly #host: Host;
  readonly #key: string;
  /** The calls whose callers are still waiting. */
  readonly #steps = new Map<Call, Step>();
  readonly #prober: Prober;
  readonly #loggedGets: LoggedGets;
  readonly #answerer: Answerer;

  constructor(host: Host, key: string) {
    this.#host = host;
    this.#key = key;
    this.#answerer = new Answerer(host, key, (step) => this.#deliver(step));
    this.#loggedGets = new LoggedGets(host, key, () => this.#answerer.advance());
    this.#prober = new Prober(host, key, this.#loggedGets, this.#answerer);
    for (const command of host.control.commandsOn(key)) this.add(command);
  }

  /** Whether the answerer holds calls. A new read of this key must then queue behind them. */
  get isAnswering(): boolean {
    return !this.#answerer.isEmpty;
  }

  has(call: Call): boolean {
    return this.#steps.has(call);
  }

  /** Whether a call that has just ended must wait for the result of an earlier one. */
  hasCallBefore(call: Call): boolean {
    return this.#answerer.hasCallBefore(call);
  }

  add(call: Call): void {
    const step = new Step(call, this.#host.clock);
    this.#steps.set(call, step);
    this.#prober.add(step);
  }

  /**
   * Takes a call's result or error, which the caller gets after those of the key's earlier calls. A call on several
   * keys brings a `jointTurn`, by which it also waits for the earlier calls on its other keys.
   */
  end(call: Call, ending: Ending, jointTurn?: JointTurn): void {
    const step = this.#steps.get(call) as Step;
    step.ending = ending;
    step.jointTurn = jointTurn;
    this.#loggedGets.noteResult(step);
    this.#prober.remove(step);
    this.#answerer.end(step);
    this.#abandonQueriesOf(step);
  }

  /** Forgets a call that has timed out or was aborted. Its caller does not wait for a turn. */
  cancel(call: Call): void {
    const step = this.#steps.get(call) as Step;
    this.#prober.remove(step);
    this.#answerer.remove(step);
    this.#abandonQueriesOf(step);
    this.#forget(step);
  }

  /** Cancels the queries that were sent for a read, unless another read still needs them. */
  #abandonQueriesOf({ forwarded }: Step): void {
    abandon(forwarded?.lookup);

    const loggedGet = forwarded?.loggedGet;
    if (loggedGet === undefined) return;
    loggedGet.readers--;
    if (loggedGet.readers === 0) abandon(loggedGet.call);
  }

  #deliver(step: Step): void {
    this.#host.inTurn(() => {
      // This can run twice for one call: when its deadline cuts its wait short, and again when its turn comes.
      if (!this.#steps.has(step.call)) return;
      step.ending?.deliver();
      this.#forget(step);
    });
  }

  #forget({ call }: Step): void {
    this.#steps.delete(call);
    if (this.#steps.size === 0) this.#host.onIdle(this.#key);
  }
}
