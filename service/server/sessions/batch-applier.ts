// Passes the commands of committed requests to the state machine, by the verdicts of dedup.ts. A *batch* is one
// client's request in the log. An entry holds one batch, or several from different clients.
//
// One entry can hold thousands of commands, so this file bounds two of its costs:
//
// - Time. The server must keep sending heartbeats, so it applies the log in *time slices* (../apply-slices.ts).
//   Applying is a generator (`Steps`), and each `yield` lets the event loop run. A pause changes no result, so servers
//   may pause at different points. A state machine opts in by having `stepsOf`, which returns a generator for a long
//   command, and undefined for one that is quick enough for a plain `apply`.
// - Bytes. A small command can have a large result, so a batch ends early once its results fill a reply, and its client
//   sends the rest again. That does change the state, so all servers must stop at the same command.

import { charge, Internal, mustPause, type Steps } from "../../../runtime/index.js";
import { BatchAt, type Batch } from "../../entries.js";
import { ResultEncoder } from "../../lost-results.js";
import { MAX_REPLY_BYTES, type Result } from "../../results.js";
import type { ApplyContext, StateMachine } from "../../state-machine.js";
import { dedup } from "./dedup.js";
import { Outcome, type Results } from "./entry-results.js";
import type { SessionTable } from "./session-table.js";

/** What decoding a command and keeping its result cost a time slice. One unit is about a visit to one key. */
const COMMAND_WORK = 2;
/** An entry applies no more commands once its results have this size. All servers must agree on it. */
const MAX_ENTRY_RESULT_BYTES = 16 << 20;

export class BatchApplier<C, R> {
  /** The commands that have reached the state machine since the last snapshot. It is not replicated. */
  commandsSinceSnapshot = 0;
  /** Encodes results. One that cannot be encoded is "lost": it becomes null, and the encoder keeps the reason. */
  readonly encoder = new ResultEncoder();
  readonly #machine: StateMachine<C, R>;
  readonly #table: SessionTable;

  constructor(machine: StateMachine<C, R>, table: SessionTable) {
    this.#machine = machine;
    this.#table = table;
  }

  /**
   * Applies the batches of one entry at log time `timeMs`, and returns the results of each. A batch has one result for
   * each command, or fewer if `budget` has run out.
   *
   * Both loops are in one function, because a generator for each batch makes small batches a tenth slower.
   */
  *apply(batches: readonly Batch<C>[], context: ApplyContext, timeMs: number, budget: ResultBudget): Steps<Results[]> {
    const resultsByBatch: Results[] = [];
    for (let at = 0; at < batches.length; at++) {
      const batch = batches[at] as Batch<C>;
      const firstSeq = batch[BatchAt.firstSeq];
      const commands = batch[BatchAt.slots];
      const session = this.#table.use(batch[BatchAt.session], batch[BatchAt.token], timeMs);
      if (session === undefined) {
        resultsByBatch.push(Outcome.notAdmitted);
        continue;
      }

      budget.beginBatch();
      const results = new Array<Result>(commands.length);
      for (let i = 0; i < commands.length; i++) {
        if (budget.isSpent) {
          results.length = i;
          break;
        }

        // A client cancels a command by sending null in its place.
        const command = commands[i] as C;
        const seq = firstSeq + i;
        const verdict = dedup(session, seq, command === null);

        // A "cancelled" or "forgotten" command has no result.
        let result: Result = null;
        if (verdict === "duplicate") {
          result = session.resultOf(seq);
        } else if (verdict === "new") {
          if (this.#shouldPause()) yield;
          this.commandsSinceSnapshot++;
          charge(COMMAND_WORK);

          const steps = this.#machine[Internal.stepsOf]?.(command, context);
          const returned = steps === undefined ? this.#machine.apply(command, context) : yield* steps;
          result = this.encoder.encode(session.id, seq, returned);
        }
        results[i] = result;
        budget.spend(result);
      }

      this.#table.record(session, firstSeq, results);
      resultsByBatch.push(results);
    }
    return resultsByBatch;
  }

  /** `mustPause` is true once the work that was counted with `charge` has used up the time slice. */
  #shouldPause(): boolean {
    return mustPause() && this.#machine[Internal.stepsOf] !== undefined;
  }
}

/**
 * Bounds the results of one entry: each batch may fill one reply, and the entry has a limit of its own. So the last
 * batches of an entry may get no results at all. The leader then proposes them again.
 */
export class ResultBudget {
  readonly #isUnbounded: boolean;
  /** The bytes of the results of all the entry's batches so far. */
  #bytes = 0;
  #stopAtBytes = Infinity;

  constructor(isUnbounded: boolean) {
    this.#isUnbounded = isUnbounded;
  }

  get isSpent(): boolean {
    return this.#bytes >= this.#stopAtBytes;
  }

  beginBatch(): void {
    if (this.#isUnbounded) return;
    this.#stopAtBytes = Math.min(this.#bytes + MAX_REPLY_BYTES, MAX_ENTRY_RESULT_BYTES);
  }

  /** Counts an encoded result. A number or null is too small to count. */
  spend(result: Result): void {
    if (typeof result === "object" && result !== null) this.#bytes += result.length;
  }
}
