import type { Runtime } from "../runtime/index.js";
import type { Caller } from "../labrpc/index.js";
import { copyAnswer, replyWith } from "./answers.js";
import type { Reply } from "./messages.js";
import type { StateMachine } from "./state-machine.js";

/** The server that answers. */
export interface Leader {
  readonly id: number;
  readonly runtime: Runtime;
  isRestoring(): boolean;
  /** Resolves to null once the state holds every command that was answered before the call, or else to the refusal. */
  confirm(): Promise<Reply | null>;
}

/**
 * Timeless questions skip the majority for this long after it last confirmed the leader. Their answers are right at any time, but
 * a leader that is cut off would keep its watchers from the new one for ever.
 */
const TRUSTED_MS = 100;

/** Answers the questions of clients from the leader's state machine. */
export class Questions<Q, A> {
  readonly #machine: StateMachine<never, unknown, Q, A>;
  readonly #leader: Leader;
  #trustedUntil = -Infinity;
  /** The confirmation that will begin at the end of this turn. */
  #next: Promise<Reply | null> | null = null;

  constructor(machine: StateMachine<never, unknown, Q, A>, leader: Leader) {
    this.#machine = machine;
    this.#leader = leader;
  }

  /** `isAlone`: there is one question, and its answer may take long. */
  ask(questions: readonly Q[], isAlone: boolean, caller: Caller | undefined): Reply | Promise<Reply> {
    const leader = this.#leader;
    const answer = (): Reply | Promise<Reply> =>
      isAlone ? this.#answerOne(questions[0] as Q, caller) : this.#answerAll(questions);
    const isTimeless = !leader.isRestoring() && questions.every(this.#isTimeless);
    if (isTimeless && leader.runtime.clock.now() < this.#trustedUntil) return answer();
    return this.#confirmSoon().then((refusal) => refusal ?? answer());
  }

  /** The questions of one turn share a confirmation. None may join one that has begun: it could miss a write. */
  #confirmSoon(): Promise<Reply | null> {
    const { atTurnEnd } = this.#leader.runtime;
    if (atTurnEnd === undefined) return this.#confirm();
    return (this.#next ??= new Promise((resolve, reject) => {
      atTurnEnd(() => {
        this.#next = null;
        this.#confirm().then(resolve, reject);
      });
    }));
  }

  async #confirm(): Promise<Reply | null> {
    const refusal = await this.#leader.confirm();
    if (refusal === null) this.#trustedUntil = this.#leader.runtime.clock.now() + TRUSTED_MS;
    return refusal;
  }

  readonly #isTimeless = (question: Q): boolean => this.#machine.isTimeless?.(question) === true;

  #answerOne(question: Q, caller: Caller | undefined): Reply | Promise<Reply> {
    const answer = this.#machine.query(question);
    if (!(answer instanceof Promise)) return this.#replyOne(answer);
    caller?.onRest?.();
    return answer.then(this.#replyOne);
  }

  readonly #replyOne = (answer: A): Reply => replyWith(this.#leader.id, [copyAnswer(answer)]);

  #answerAll(questions: readonly Q[]): Reply {
    const open: number[] = [];
    const answers = questions.map((question, i) => {
      try {
        const answer = this.#machine.query(question);
        if (!(answer instanceof Promise)) return copyAnswer(answer ?? null);
        answer.catch(() => {});
      } catch {
        // The client who asked this hears of it when it asks alone.
      }
      open.push(i);
      return null;
    });
    return replyWith(this.#leader.id, answers, open);
  }
}
