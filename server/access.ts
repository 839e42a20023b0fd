import { errorOf, KvraftError, type Clock } from "../runtime/index.js";
import type { Caller } from "../labrpc/index.js";
import { touchedByQuery, touchedByWrite, type KvGuard, type Touched } from "../kvraft/index.js";
import { NotPermittedError } from "../service/index.js";
import { RateLimitedLogger, type Logger } from "../transport/index.js";
import type { UserStore } from "./users.js";

/** Too many operators' commands wait on this node, or it has not caught up with the users. Code `BUSY`. */
export class BusyError extends errorOf("BUSY") {}

/** After a command everything else gets this many times as long as it took, within these bounds. */
const REST = 9;
const SHORTEST_REST_MS = 100;
const LONGEST_REST_MS = 5000;
const MAX_WAITING = 16;
const CATCH_UP_TIMEOUT_MS = 3000;
const CATCH_UP_POLL_MS = 20;

/** Decides what callers may do on a node, and writes down what operators did and what was denied. */
export class Access {
  /** Of the key/value groups. */
  readonly guard: KvGuard = {
    canJudge: (caller) => !isUser(caller) || this.#users.isCurrent(),
    command: (caller, op) => this.#denial(caller, op, touchedByWrite),
    question: (caller, question) => this.#denial(caller, question, touchedByQuery),
    writablePrefix: (name, key) =>
      name === "" ? "" : this.#users.find(name)?.write.find((each) => key.startsWith(each)),
  };
  readonly #users: UserStore;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** Anybody can cause those. */
  readonly #denials: RateLimitedLogger;
  /** Ends with the last command that has come. */
  #last: Promise<void> = Promise.resolve();
  #restUntilMs = 0;
  #waiting = 0;

  constructor(users: UserStore, clock: Clock, logger: Logger) {
    this.#users = users;
    this.#clock = clock;
    this.#logger = logger;
    this.#denials = new RateLimitedLogger(logger, clock);
  }

  /** Leaves no timer behind. */
  close(): void {
    this.#denials.close();
  }

  /**
   * Carries out a command for operators: one at a time, and with a rest after each, so that no number of them keeps a cluster
   * busy. Other nodes need not wait.
   * @throws NotPermittedError, BusyError
   */
  async operate<T>(caller: Caller | undefined, what: string, act: () => Promise<T>): Promise<T> {
    if (caller === undefined || caller.role === "node") return act();
    await this.checkOperator(caller, what);
    if (this.#waiting >= MAX_WAITING) throw new BusyError(`${MAX_WAITING} commands wait already; try again later`);
    const end = await this.#turn();
    const begunAt = this.#clock.now();
    try {
      const result = await act();
      this.#note("info", caller, what);
      return result;
    } catch (error) {
      this.#note("info", caller, `${what}: ${error instanceof KvraftError ? error.code : "failed"}`);
      throw error;
    } finally {
      const now = this.#clock.now();
      this.#restUntilMs = now + Math.min(Math.max(REST * (now - begunAt), SHORTEST_REST_MS), LONGEST_REST_MS);
      end();
    }
  }

  /** Waits until this node knows the caller's current role. @throws NotPermittedError; BusyError if that takes too long. */
  async checkOperator(caller: Caller | undefined, what: string): Promise<void> {
    if (caller === undefined || (!isUser(caller) && caller.role !== "client")) return;
    for (const deadline = this.#clock.now() + CATCH_UP_TIMEOUT_MS; !this.#users.isCurrent();) {
      if (this.#clock.now() >= deadline)
        throw new BusyError("this node has not caught up with the cluster's users; try again");
      await this.#clock.sleep(CATCH_UP_POLL_MS);
    }
    if (caller.role === "operator" && this.#users.find(caller.name)?.role === "operator") return;
    this.#note("warn", caller, `denied: ${what}`);
    throw new NotPermittedError(`${nameOf(caller)} may not ${what}: that takes an operator`);
  }

  /** Waits until the commands before have ended and had their rest. Returns what must be called at the end of this one. */
  async #turn(): Promise<() => void> {
    const before = this.#last;
    let end = (): void => {};
    this.#last = new Promise<void>((resolve) => (end = resolve));
    this.#waiting++;
    await before;
    const restMs = this.#restUntilMs - this.#clock.now();
    if (restMs > 0) await this.#clock.sleep(restMs);
    this.#waiting--;
    return end;
  }

  #denial<T>(caller: Caller, what: T, touchedBy: (what: T) => Touched): string | null {
    if (!isUser(caller)) return null;
    const user = this.#users.find(caller.name);
    const touched = touchedBy(what);
    for (const right of ["read", "write"] as const) {
      const key = touched[right].find((each) => !user?.[right].some((prefix) => each.startsWith(prefix)));
      if (key === undefined) continue;
      const shown = JSON.stringify(key.slice(0, 100));
      this.#note("warn", caller, `denied: ${right} ${shown}`);
      return `${nameOf(caller)} may not ${right} ${shown}; an operator can allow it: kvraft user add`;
    }
    return null;
  }

  /** The audit trail. */
  #note(level: "info" | "warn", { role, name, address }: Caller, text: string): void {
    const logger = level === "info" ? this.#logger : this.#denials;
    logger[level]({ audit: true, role, user: name, address }, text);
  }
}

/** Nodes, and operators with the nodes' secret, have all rights whatever the users are. */
function isUser({ role, name }: Caller): boolean {
  return role !== "node" && name !== "";
}

function nameOf({ name }: Caller): string {
  return name === "" ? "this caller" : `user "${name}"`;
}
