// Decides whether this thread runs a shared store as its owner, or connects to it as a guest. Each thread has one
// participant for each store, which all of its open `Store` objects (its handles) use.
//
// A link is the participant's way to the store's node. The participant runs one loop: connect to the owner that the
// directory announces, or else lock the directory and become the owner; use that link until it closes; begin again. The
// closed socket of an owner wakes the loop.
//
// While there is no link, requests wait. When a link is made, they resolve to null, as if their replies had been lost,
// so the Clerks (the store's clients) send them again. If an attempt to get a link fails with one of the
// `PERMANENT_CODES`, requests fail with that error. After any other error they go on waiting.
//
// The store's default limit follows the owner's heap. So if the store is nearly full, a joining process with twice that
// heap asks once to become the owner.

import { existsSync } from "node:fs";
import { join } from "node:path";

import { StoppedError } from "../../../kvraft/internal.js";
import type { ClientEnd } from "../../../labrpc/internal.js";
import { Backoff, DirectoryLockedError, HeapTooSmallError, onAbort, withDeadline } from "../../../runtime/index.js";
import { ProcessRef, realRuntime, type CallOptions, type Clock, type DiskLock } from "../../../runtime/index.js";
import { Status, type Reply } from "../../../service/internal.js";
import {
  checkUnlocked,
  FILES_ARE_GONE,
  FilesGoneError,
  isDiskFull,
  isLockedElsewhere,
  untilHoldersRun,
} from "../../../storage/index.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import { stillLoading } from "../../protocol/loading.js";
import { failedStoreError } from "../store-node.js";
import { joinOwner } from "./guest.js";
import { hasCallsInFlight, isOwnersLink, OWNER_SERVICE, type Link, type OwnerStatus, type Sharing } from "./link.js";
import { readLoading } from "./loading-file.js";
import { becomeOwner } from "./owner.js";

/** The bounds of the backoff while another process is in the way, for example because it is still loading the store. */
const MIN_BACKOFF_MS = 4;
const MAX_BACKOFF_MS = 80;
/**
 * When the owner goes away, a `kvraft` command or a process with a smaller heap than that owner waits this long before
 * it takes the lock, so that a better suited process gets it first.
 */
const LOW_PRIORITY_DELAY_MS = 300;
/**
 * A process that has handed the store over, or has failed as the owner, waits this long for another process to take the
 * lock. If none does, a process that has handed over takes the lock again, and one that has failed fails its calls.
 */
const FORMER_OWNER_DELAY_MS = 2000;
/**
 * An owner locks the node's directory and the log's, and a store opened without `shared` holds only the log's lock. The
 * two locks of a killed owner are not released at the same instant. So a process counts as having opened the store
 * without `shared` only once it has held the log's lock alone for this long.
 */
const UNSHARED_MS = 200;
/** The bounds of the backoff after an attempt that has failed. */
const MIN_RETRY_MS = 50;
const MAX_RETRY_MS = 1000;
/** A process relieves an owner whose store is nearly full if its own heap is this many times as large. */
const LARGER_HEAP = 2;
/** The codes of the errors that waiting does not mend. */
const PERMANENT_CODES: ReadonlySet<unknown> = new Set([
  "CORRUPT_LOG",
  "DATA_LOST",
  "DIRECTORY_LOCKED",
  "DISK_FAILED",
  "FORMAT_TOO_NEW",
  "HEAP_TOO_SMALL",
  "REFUSED",
  "STOPPED",
  "WRONG_DIRECTORY",
]);

// The parts of a timeout's message for an owner that is probably a blocked thread. They follow "process N, which owns
// DIR". The idle workers of a thread pool such as Piscina block their event loops, and so cannot serve guests.
const POOL_ADVICE =
  "as the idle threads of a pool are. Open the store in the main thread before you start the pool, or give Piscina " +
  'atomics: "async"';
/** A process in another container can have this process's id too, so the thread is not certain. */
const STALLED_THREAD = `does not answer; that is this process's id, so the owner is probably another thread that is blocked, ${POOL_ADVICE}`;
const STALLED_WORKER = `does not answer; the owner is a worker thread of that process, and may be blocked, ${POOL_ADVICE}`;

/** A participant sees each open `Store` through this interface. */
export interface AttachedHandle {
  isClosing: boolean;
  /** Called with each new link. */
  onLink(link: Link): void;
}

/**
 * How far this thread is in becoming the owner:
 *
 * - "idle": it is not trying to. It has a link, is joining an owner, or waits.
 * - "locking": it is trying the directory's lock, which takes seconds if it has to ask the last owner.
 * - "loading": it has the lock, and is starting the node.
 */
type Takeover = "idle" | "locking" | "loading";

export class Participant {
  readonly sharing: Sharing;
  readonly handles = new Set<AttachedHandle>();
  /** Keeps the process alive while the store opens, closes or changes its owner. */
  readonly lifecycleRef: ProcessRef = new ProcessRef(realRuntime());
  /** When each warning was last emitted, so that hundreds of handles do not repeat it. */
  readonly warnedAtMs = new Map<string, number>();
  link: Link | undefined;
  /** The error of all calls, for as long as waiting does not help. */
  failure: Error | undefined;
  /** Why the last attempt to get a link has failed. Calls go on waiting, because the next attempt may succeed. */
  transientError: Error | undefined;
  takeover: Takeover = "idle";
  readonly #clock: Clock;
  /** The process that holds the directory, as far as this one knows. */
  #holder: { readonly pid: number; readonly isSharing: boolean } | undefined;
  /** The process of the announced owner, if that owner is a worker thread. */
  #workerPid: number | undefined;
  /** Why this process has failed as the owner. It never tries again. */
  #failureAsOwner: Error | undefined;
  /** How long the directory must be free before this process takes it, and since when it has been free. */
  #takeOverDelayMs = 0;
  #freeSinceMs: number | undefined;
  /** Since when another process has held only the log's lock; see `UNSHARED_MS`. */
  #unsharedSinceMs: number | undefined;
  /** A process offers its larger heap only once, because each change of owner stalls all calls. */
  #hasOfferedHeap = false;
  /** Set while this process waits for the lock's holder to respond. It does not try the lock meanwhile. */
  #isWaitingForHolder = false;
  /** Aborted whenever the loop is not meant to run. */
  #stop = new AbortController();
  #closeLimits: CallOptions | undefined;
  #running: Promise<void> = Promise.resolve();
  /** All callers of `nextChange` share this promise, until `#wakeWaiters` resolves it. */
  #nextChange: Promise<null> | undefined;
  #resolveNextChange: (value: null) => void = () => {};

  constructor(sharing: Sharing) {
    this.sharing = sharing;
    this.#clock = sharing.runtime.clock;
    // The loop does not run until `attach` is called.
    this.#stop.abort();
  }

  get isClosing(): boolean {
    for (const handle of this.handles) if (!handle.isClosing) return false;
    return true;
  }

  /** Starts the loop, unless it runs. */
  attach(): void {
    if (!this.#stop.signal.aborted || this.handles.size === 0) return;
    this.#stop = new AbortController();
    const { signal } = this.#stop;
    this.failure = this.transientError = undefined;
    this.#running = this.#running.catch(() => {}).then(() => this.#run(signal));
  }

  /** Ends the loop, and gives up the directory. @throws CloseTimeoutError */
  detach(limits?: CallOptions): Promise<void> {
    this.#closeLimits = limits;
    this.#stop.abort();
    return this.lifecycleRef.during(this.#running).finally(() => this.#wakeWaiters());
  }

  /**
   * Closes the files of a process that is about to exit. Another "beforeExit" listener may keep the process running, so
   * a timer that does not keep it alive then starts the loop again.
   */
  beforeExit(): void {
    if (this.#stop.signal.aborted) return;
    void this.detach()
      .catch(() => {})
      .then(() => this.#clock.setTimeout(() => this.attach(), MAX_BACKOFF_MS));
  }

  /** Resolves when there is a new link or a failure. */
  nextChange(): Promise<null> {
    this.#nextChange ??= new Promise((resolve) => (this.#resolveNextChange = resolve));
    return this.#nextChange;
  }

  /** Returns an endpoint that leads to whichever process is the owner. */
  endOf(part: "store" | "node"): ClientEnd {
    return {
      about: () => this.#about(),
      call: <R>(method: string, args: unknown, hint?: Parameters<ClientEnd["call"]>[2]): Promise<R | null> => {
        const { link, failure } = this;
        if (link !== undefined) {
          const reply = link[part].call<R>(method, args, hint);
          return isOwnersLink(link) ? reply : reply.then(this.#rejectIfFilesGone);
        }

        // Without a link, wait for a change and resolve to null, which the Clerk takes for a lost reply and retries.
        // Each call gets its own copy of a failure, because the Clerk notes on it whether the write may have been
        // applied.
        return failure === undefined ? this.nextChange() : Promise.reject(copyOf(failure));
      },
    };
  }

  /**
   * Passes a guest's reply on, but rejects if the store's files have been deleted or replaced. The owner then answers
   * "not leader", which the Clerk would only retry.
   */
  readonly #rejectIfFilesGone = <R>(reply: R): R | Promise<R> => {
    if ((reply as Reply | null)?.[0] !== Status.notLeader) return reply;

    // If the owner has noticed the loss, it gives that as its reason.
    const [_status, _server, _leader, reason] = reply as unknown[];
    const reported = parseFilesGone(String(reason));
    if (reported !== undefined) return Promise.reject(failedStoreError(reported));

    // Otherwise look at the directory from here.
    return this.sharing.directory.goneError().then(
      (error) => (error === undefined ? reply : Promise.reject(error)),
      () => reply,
    );
  };

  /** Names the owner's process for a message, or only the directory if that process is unknown. */
  get ownerName(): string {
    return this.#about().name;
  }

  /** Names the owner, and says why it may not be replying, for the messages of timeouts and warnings. */
  #about(): { name: string; trouble: string | null } {
    const { dataDir } = this.sharing.directory;
    if (this.transientError !== undefined) {
      return { name: dataDir, trouble: `this process keeps trying to open it: ${this.transientError.message}` };
    }
    if (this.#holder === undefined) return { name: dataDir, trouble: "no process has taken it over yet" };

    const name = `process ${this.#holder.pid}, which owns ${dataDir}`;
    if (!this.#holder.isSharing) return { name, trouble: "has opened it without shared: true; end that process" };
    if (this.link !== undefined && isOwnersLink(this.link)) return { name, trouble: null };

    const loading = this.link === undefined ? readLoading(dataDir) : null;
    if (loading !== null) return { name, trouble: stillLoading(loading, this.sharing.isCommand) };
    if (this.takeover === "loading") return { name, trouble: "is loading the store" };
    if (this.#holder.pid === process.pid) return { name, trouble: STALLED_THREAD };
    if (this.#holder.pid === this.#workerPid) return { name, trouble: STALLED_WORKER };
    return { name, trouble: "does not answer; it may be stopped, loading the store, or blocking its event loop" };
  }

  #wakeWaiters(): void {
    this.#nextChange = undefined;
    this.#resolveNextChange(null);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const contentionBackoff = new Backoff(this.sharing.runtime.random, MIN_BACKOFF_MS, MAX_BACKOFF_MS);
    const errorBackoff = new Backoff(this.sharing.runtime.random, MIN_RETRY_MS, MAX_RETRY_MS);
    while (!signal.aborted) {
      let link: Link | undefined;
      let backoff = contentionBackoff;
      try {
        link = await this.#findLink(signal);
      } catch (error) {
        if (signal.aborted) return;
        this.#onFailedAttempt(error as Error);
        backoff = errorBackoff;
      }
      if (link === undefined) {
        await this.#clock.sleep(this.failure === undefined ? backoff.next() : MAX_RETRY_MS, signal).catch(() => {});
        continue;
      }
      await this.#use(link, signal);
      contentionBackoff.reset();
      errorBackoff.reset();
    }
  }

  #onFailedAttempt(error: Error): void {
    this.#holder = undefined;
    if (error === this.#failureAsOwner || isPermanentError(error)) {
      this.failure = error;
    } else if (this.#isDone) {
      this.failure = closedWithoutOwner();
    } else {
      this.transientError = error;
    }
    this.#wakeWaiters();
  }

  /** Whether all handles are closing, and none has a call left. */
  get #isDone(): boolean {
    return this.isClosing && !hasCallsInFlight(this.sharing);
  }

  /** Sends calls over a link until it ends, and then closes it. */
  async #use(link: Link, signal: AbortSignal): Promise<void> {
    const { directory, isCommand, runtime } = this.sharing;
    directory.incarnation ??= link.owner.incarnation;
    this.link = link;
    this.failure = this.transientError = undefined;
    this.#freeSinceMs = this.#unsharedSinceMs = undefined;
    for (const handle of this.handles) handle.onLink(link);
    this.#wakeWaiters();

    const failureAsOwner = await untilEnded(link, signal);
    this.link = this.#holder = undefined;
    if (signal.aborted) return link.close(this.#closeLimits);

    this.#failureAsOwner ??= failureAsOwner;
    const hasSmallHeap = !link.owner.isCommand && (runtime.heapBytes ?? 0) < link.owner.heapBytes;
    if (isOwnersLink(link)) {
      this.#takeOverDelayMs = FORMER_OWNER_DELAY_MS;
    } else {
      this.#takeOverDelayMs = isCommand || hasSmallHeap ? LOW_PRIORITY_DELAY_MS : 0;
    }
    await this.lifecycleRef
      .during(link.close({ timeoutMs: 0 }))
      .catch((error: Error) => (this.#failureAsOwner ??= error));
  }

  /** Makes one attempt. Resolves to undefined if another process is in the way for now. */
  async #findLink(signal: AbortSignal): Promise<Link | undefined> {
    const { directory } = this.sharing;
    const owner = await directory.announcement();
    this.#workerPid = owner?.isWorker === true ? owner.pid : undefined;
    const gone = await directory.goneError();
    if (gone !== undefined) throw gone;

    if (owner !== undefined) {
      this.#holder ??= { pid: owner.pid, isSharing: true };
      const link = await joinOwner(this.sharing, owner, (joined) => this.#wantsHandOver(joined, signal), signal);
      if (link !== undefined) {
        this.#holder = { pid: owner.pid, isSharing: true };
        return link;
      }
    }

    if (!this.#isWaitingForHolder && !signal.aborted) {
      this.takeover = "locking";
      const lock = await this.#tryLock(signal).finally(() => (this.takeover = "idle"));
      if (lock !== undefined) return this.#takeOver(lock, signal);
    }

    this.#throwIfUnshared();
    return undefined;
  }

  /**
   * An application takes the directory from a `kvraft` command, and from an owner whose small heap keeps the store from
   * growing.
   */
  async #wantsHandOver({ owner, node }: Link, signal: AbortSignal): Promise<boolean> {
    const { isCommand, runtime } = this.sharing;
    if (isCommand || this.#failureAsOwner !== undefined) return false;
    if (owner.isCommand) return true;

    const hasLargerHeap = (runtime.heapBytes ?? 0) >= LARGER_HEAP * owner.heapBytes;
    if (!hasLargerHeap || this.#hasOfferedHeap || this.isClosing) return false;

    const asking = node.call<OwnerStatus>(`${OWNER_SERVICE}.Status`, []);
    const status = await withDeadline(runtime.clock, "status", { signal }, asking).catch(() => null);
    if (status?.needsLargerHeap !== true) return false;
    this.#hasOfferedHeap = true;
    return true;
  }

  /**
   * Takes the lock, but first checks that it is free (test and test-and-set), because two processes that try it at once
   * may both give up.
   */
  async #tryLock(signal: AbortSignal): Promise<DiskLock | undefined> {
    const { path } = this.sharing.directory;
    const { warn } = this.sharing;
    let lock: DiskLock | undefined;
    try {
      await checkUnlocked(path, warn);
      const nowMs = this.#clock.now();
      this.#freeSinceMs ??= nowMs;
      if (nowMs - this.#freeSinceMs < this.#waitForOthersMs) return undefined;

      // No other process has taken the directory in time. Fail if this one will not take it either.
      if (this.#failureAsOwner !== undefined) throw this.#failureAsOwner;
      if (this.#isDone) throw closedWithoutOwner();

      lock = await this.sharing.directory.lock();
      if (existsSync(join(path, DEFAULT_GROUP))) await checkUnlocked(join(path, DEFAULT_GROUP), warn);
      this.#unsharedSinceMs = undefined;
      return lock;
    } catch (error) {
      await lock?.release();
      if (!(error instanceof DirectoryLockedError) || isLockedElsewhere(error)) throw error;

      const gotDirectoryLock = lock !== undefined;
      this.#onLockHeld(error, gotDirectoryLock ? "log" : "directory", signal);
      return undefined;
    }
  }

  /**
   * Records that another process holds a lock. If that is the directory's, its holder shares the store. If it is only
   * the log's, its holder seems to have opened the store without `shared`.
   */
  #onLockHeld({ pid, directory }: DirectoryLockedError, heldLock: "directory" | "log", signal: AbortSignal): void {
    const isSharing = heldLock === "directory";
    this.transientError = undefined;
    this.#holder = { pid, isSharing };
    if (isSharing) {
      this.#freeSinceMs = undefined;
    } else {
      this.#unsharedSinceMs ??= this.#clock.now();
    }

    // Each check of a lock connects to its holder's socket. If the holder is paused, repeated checks would fill its
    // listen backlog, and macOS would then refuse connections as if it were dead. So stop until it runs again or dies.
    this.#isWaitingForHolder = true;
    void untilHoldersRun(directory, signal).then(() => (this.#isWaitingForHolder = false));
  }

  /** Throws if another process has the directory without `shared`, unless this process has opened the store before. */
  #throwIfUnshared(): void {
    const { directory } = this.sharing;
    const wasOpen = directory.incarnation !== undefined;
    const holder = this.#holder;
    if (wasOpen || holder === undefined || holder.isSharing) return;

    const sinceMs = this.#unsharedSinceMs;
    if (sinceMs === undefined || this.#clock.now() - sinceMs < UNSHARED_MS) return;
    throw new DirectoryLockedError(directory.dataDir, holder.pid, holder.pid === process.pid);
  }

  /** How long this process leaves a free directory to others, which may be better suited as the owner. */
  get #waitForOthersMs(): number {
    if (this.#failureAsOwner !== undefined) return FORMER_OWNER_DELAY_MS;
    // A process that is closing would soon give the store up again, but its last calls must not wait for long.
    return this.isClosing ? LOW_PRIORITY_DELAY_MS : this.#takeOverDelayMs;
  }

  async #takeOver(lock: DiskLock, signal: AbortSignal): Promise<Link | undefined> {
    this.#holder = { pid: process.pid, isSharing: true };
    this.#freeSinceMs = undefined;
    this.takeover = "loading";
    try {
      return await becomeOwner(this.sharing, lock, signal);
    } catch (error) {
      this.#holder = undefined;
      if (error instanceof HeapTooSmallError) {
        this.#failureAsOwner = error;
      } else if (!(error instanceof DirectoryLockedError)) {
        throw error;
      }
      return undefined;
    } finally {
      this.takeover = "idle";
    }
  }
}

/** An error is never permanent if its cause is a shortage of space, memory or file descriptors. */
function isPermanentError(error: NodeJS.ErrnoException): boolean {
  for (let { cause } = error; cause instanceof Error; cause = cause.cause) if (isDiskFull(cause)) return false;
  return PERMANENT_CODES.has(error.code);
}

/** Rebuilds a FilesGoneError from its message, which is all that a reply carries. Other texts give undefined. */
function parseFilesGone(message: string): FilesGoneError | undefined {
  const [file = "", remedy] = message.split(` ${FILES_ARE_GONE}; `);
  return remedy === undefined ? undefined : new FilesGoneError(file, remedy);
}

function closedWithoutOwner(): StoppedError {
  return new StoppedError("the store was closed while it had no owner");
}

function untilEnded({ ended }: Link, signal: AbortSignal): Promise<Error | undefined> {
  if (signal.aborted) return Promise.resolve(undefined);
  return new Promise((resolve) => {
    const stopListening = onAbort(signal, () => resolve(undefined));
    void ended.then(resolve).finally(stopListening);
  });
}

function copyOf(error: Error): Error {
  const copy = Object.setPrototypeOf(new Error(error.message), Object.getPrototypeOf(error) as object) as Error;
  return Object.assign(copy, error, error.cause !== undefined && { cause: error.cause });
}
