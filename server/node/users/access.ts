// Authorization on a node, after the transport has authenticated the caller. A user may read and write only the keys
// under its prefixes, and only an operator may run admin commands, such as a change of members. Those commands also
// pass through a rate-limited queue here.
//
// A caller has a role ("node", "operator" or "client") and a name. Key prefixes apply only to named users (`isUser`),
// and not to nodes or to callers whose name is "". A caller of undefined means that the call comes from within this
// process.

import { OpKind, touchedByQuery, touchedByWrite, type KvGuard, type Touched } from "../../../kvraft/internal.js";
import type { Caller } from "../../../labrpc/internal.js";
import { errorWithCode, KvraftError, poll, type Clock } from "../../../runtime/index.js";
import { NotPermittedError } from "../../../service/internal.js";
import { quote, type Logger } from "../../../transport/index.js";
import { AuditLog } from "../audit/audit-log.js";
import type { UserRecord } from "../../protocol/admin.js";
import { adviceFor, adviceForLease, remedyInLog, type Lack } from "./grant-advice.js";
import type { UserStore } from "../../system-group/users.js";

/** Too many operator commands are queued on this node, or its replica of the users has not caught up. Code `BUSY`. */
export class BusyError extends errorWithCode("BUSY") {
  static kvraftName = "BusyError";
}

/**
 * After an operator command, the next one waits this many times as long as the command took, within the bounds below.
 */
const COOLDOWN_FACTOR = 9;
const MIN_COOLDOWN_MS = 100;
const MAX_COOLDOWN_MS = 5000;
/**
 * The long cooldown after a single slow command would make the next one time out. So a few long cooldowns are waived,
 * as a token bucket allows. It gains one waiver in each interval, and holds two, because a transfer and its retry are
 * two commands.
 */
const WAIVER_INTERVAL_MS = 30_000;
const MAX_WAIVERS = 2;
/** A shorter cooldown needs no waiver. */
const HARMLESS_COOLDOWN_MS = 2000;
/**
 * A command holds the queue at most this long, so that the snapshot of a large state does not block all others for
 * minutes.
 */
const MAX_HOLD_MS = 3000;
const MAX_WAITING = 16;
const CATCH_UP_TIMEOUT_MS = 3000;
const CATCH_UP_POLL_MS = 20;
const NO_PREFIXES: readonly string[] = [];

/** Authorizes the callers of a node, and writes the audit log of operator commands and denied requests. */
export class Access {
  /**
   * The hooks with which a key/value group checks each request against the caller's key prefixes. `command` (a write),
   * `query` (a read) and `operator` (managing shards) return the reason for a denial, or null to allow the request.
   */
  readonly guard: KvGuard = {
    // A user's request can be judged only once this node's replica of the users has caught up.
    isReady: (caller) => !isUser(caller) || this.users.isCurrent(),
    command: (caller, op) =>
      op[0] === OpKind.grant ? this.#leaseDenial(caller) : this.#denial(caller, op, touchedByWrite),
    query: (caller, query) => this.#denial(caller, query, touchedByQuery),
    // Returns the prefix under which the user may write `key`. A caller without a name may write everything, so it gets
    // the empty prefix, which matches every key.
    writablePrefix: (name, key) =>
      name === "" ? "" : this.users.find(name)?.write.find((each) => key.startsWith(each)),
    operator: (caller) => {
      if (caller.role === "node" || this.isOperator(caller)) return null;
      this.logDenial(caller, "manage shards", "operator");
      return `${nameOf(caller)} may not manage shards: that requires the operator role`;
    },
    // The users that may write. The leader revokes the empty leases of all others.
    writers: {
      has: (name) => mayWrite(this.users.find(name)),
      read: async () => new Set((await this.#readUsers()).filter(mayWrite).map(({ name }) => name)),
    },
  };
  readonly audit: AuditLog;
  readonly users: UserStore;
  readonly #readUsers: () => Promise<readonly UserRecord[]>;
  readonly #clock: Clock;
  /** Resolves when the last queued operator command has finished. */
  #queueTail: Promise<void> = Promise.resolve();
  #cooldownUntilMs = 0;
  /** The time at which the bucket of waivers is full again. */
  #waiversFullAtMs = -Infinity;
  #waiting = 0;

  /** `readUsers` is a linearizable read. By default it reads `users`, which is right only without other nodes. */
  constructor(
    users: UserStore,
    clock: Clock,
    logger: Logger,
    readUsers = (): Promise<readonly UserRecord[]> => Promise.resolve(users.list()),
  ) {
    this.#readUsers = readUsers;
    this.users = users;
    this.#clock = clock;
    this.audit = new AuditLog(logger, clock);
  }

  /** Closes the audit log, which cancels the timer with which it reports denied calls. */
  close(): void {
    this.audit.close();
  }

  /**
   * Runs an operator command. Commands run one at a time with a cooldown after each, so that no number of them can keep
   * the cluster busy. Calls from this process and from other nodes skip the queue. `act` gets the time for which the
   * command has waited for its turn.
   *
   * - `isCheap`: the command costs this node little even if it takes long, because it mostly waits for other nodes. It
   *   gets the shortest cooldown.
   * - `isReplaceable`: a newer command supersedes this one, as with a leadership transfer. It holds the queue for at
   *   most half the usual time.
   * @throws NotPermittedError, BusyError
   */
  async operate<T>(
    caller: Caller | undefined,
    what: string,
    act: (queuedMs: number) => Promise<T>,
    { isCheap = false, isReplaceable = false } = {},
  ): Promise<T> {
    // The program that runs this node needs no permission.
    if (caller === undefined) return act(0);
    if (caller.role === "node") {
      this.audit.recordOnce(caller, what);
      return act(0);
    }

    const queuedAt = this.#clock.now();
    await this.#requireOperator(caller, what);
    if (this.#waiting >= MAX_WAITING) {
      throw new BusyError(`${MAX_WAITING} operator commands are already queued; try again later`);
    }

    const releaseQueue = await this.#acquire();
    const startedAt = this.#clock.now();
    const timer = this.#clock.setTimeout(releaseQueue, isReplaceable ? MAX_HOLD_MS / 2 : MAX_HOLD_MS);
    try {
      const result = await act(startedAt - queuedAt);
      this.audit.record(caller, what);
      return result;
    } catch (error) {
      // Clients retry many failures, such as NOT_LEADER.
      this.audit.recordOnce(caller, `${what}: ${error instanceof KvraftError ? error.code : "failed"}`);
      throw error;
    } finally {
      const now = this.#clock.now();
      const busyMs = isCheap ? 0 : now - startedAt;
      this.#cooldownUntilMs = now + this.#cooldownAfter(busyMs, now);
      this.#clock.clearTimeout(timer);
      releaseQueue();
    }
  }

  /**
   * Waits until earlier operator commands and the pause after them are over. Returns a function that lets the next one
   * run.
   */
  async #acquire(): Promise<() => void> {
    const before = this.#queueTail;
    let end = (): void => {};
    this.#queueTail = new Promise<void>((resolve) => (end = resolve));
    this.#waiting++;
    await before;
    const cooldownMs = this.#cooldownUntilMs - this.#clock.now();
    if (cooldownMs > 0) await this.#clock.sleep(cooldownMs);
    this.#waiting--;
    return end;
  }

  /** Returns the cooldown after a command that took `busyMs`. For a long one, it spends a waiver if any is left. */
  #cooldownAfter(busyMs: number, now: number): number {
    const ms = Math.min(Math.max(COOLDOWN_FACTOR * busyMs, MIN_COOLDOWN_MS), MAX_COOLDOWN_MS);

    // The bucket is stored as the time at which it is full again, and each waiver spent moves that time one interval
    // further. `refillMs` is how far away it would be after one more. Beyond `MAX_WAIVERS` intervals, none is left.
    const refillMs = Math.max(0, this.#waiversFullAtMs - now) + WAIVER_INTERVAL_MS;
    if (ms <= HARMLESS_COOLDOWN_MS || refillMs > MAX_WAIVERS * WAIVER_INTERVAL_MS) return ms;
    this.#waiversFullAtMs = now + refillMs;
    return MIN_COOLDOWN_MS;
  }

  /**
   * Checks that the caller is an operator, after waiting for this node's replica of the users to catch up. It is for
   * calls that clients may poll, so the audit log leaves out their repetitions.
   * @throws NotPermittedError; BusyError if catching up takes too long.
   */
  async checkOperator(caller: Caller | undefined, what: string): Promise<void> {
    if (caller === undefined) return;
    await this.#requireOperator(caller, what);
    this.audit.recordOnce(caller, what);
  }

  async #requireOperator(caller: Caller, what: string): Promise<void> {
    // Nodes, and operators that hold the nodes' secret, pass without a look at the users.
    const isExempt = caller.role === "node" || (caller.name === "" && caller.role !== "client");
    if (isExempt) return;

    await this.untilCurrent();
    if (this.isOperator(caller)) return;
    this.logDenial(caller, what, "operator");
    throw new NotPermittedError(`${nameOf(caller)} may not ${what}: that requires the operator role`);
  }

  /**
   * Returns the prefixes that the caller may read. @throws BusyError if this node's replica of the users does not catch
   * up.
   */
  async readableBy(caller: Caller | undefined): Promise<readonly string[]> {
    if (caller === undefined || !isUser(caller)) return [""];
    await this.untilCurrent();
    return this.users.find(caller.name)?.read ?? [];
  }

  /** Waits for this node's replica of the users to catch up. @throws BusyError if that takes too long. */
  async untilCurrent(): Promise<void> {
    const limits = { intervalMs: CATCH_UP_POLL_MS, timeoutMs: CATCH_UP_TIMEOUT_MS };
    const isCurrent = await poll(this.#clock, limits, () => this.users.isCurrent());
    if (!isCurrent) throw new BusyError("this node has not caught up with the cluster's users; try again");
  }

  /** A named user must still have the role with which it has connected. */
  isOperator({ role, name }: Caller): boolean {
    return role === "operator" && (name === "" || this.users.find(name)?.role === "operator");
  }

  /**
   * Records a denied request in the audit log, with the command that grants `lack` to the user `grantee`. The role of a
   * caller that has failed to authenticate is unknown.
   */
  logDenial(caller: Partial<Caller>, what: string, lack?: Lack, grantee: string = caller.name ?? ""): void {
    const user = this.users.find(grantee);
    this.audit.recordDenial(caller, what, user && lack && remedyInLog(user, lack));
  }

  /** A lease takes space in the store, and is of no use to a user that cannot attach a key to it. */
  #leaseDenial(caller: Caller): string | null {
    if (!isUser(caller) || mayWrite(this.users.find(caller.name))) return null;
    this.logDenial(caller, "open a lease", "lease");
    return `${nameOf(caller)} may not open a lease, because it may write no key; ${adviceForLease(caller.name)}`;
  }

  /**
   * Returns why the caller may not make a request, or null if it may read and write all keys that the request touches.
   */
  #denial<T>(caller: Caller, what: T, touchedBy: (what: T) => Touched): string | null {
    if (!isUser(caller)) return null;
    const user = this.users.find(caller.name);
    const touched = touchedBy(what);
    for (const right of ["read", "write"] as const) {
      // A user that has been removed has no prefixes.
      const prefixes = user === undefined ? NO_PREFIXES : user[right];
      const key = firstKeyOutside(prefixes, touched[right]);
      if (key === undefined) continue;
      const shown = quote(key);
      this.logDenial(caller, `${right} ${shown}`, touched);
      return `${nameOf(caller)} may not ${right} ${shown}${user ? adviceFor(user, key, touched) : ""}`;
    }
    return null;
  }
}

/** Whether per-user permissions apply. Nodes, and operators that hold the nodes' secret, have all permissions. */
export function isUser({ role, name }: Caller): boolean {
  return role !== "node" && name !== "";
}

/** Returns the first key that none of the prefixes covers. */
function firstKeyOutside(prefixes: readonly string[], keys: readonly string[]): string | undefined {
  return keys.find((each) => !prefixes.some((prefix) => each.startsWith(prefix)));
}

function mayWrite(user: UserRecord | undefined): boolean {
  return user !== undefined && user.write.length > 0;
}

function nameOf({ name }: Caller): string {
  return name === "" ? "this caller" : `user "${name}"`;
}
