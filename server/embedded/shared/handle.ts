// Opens a store that several processes share, for `openStore({ shared: true })`. Each call returns a handle: a Clerk
// with a session of its own, which has no socket, and no timer while it is idle. All handles of a thread use one
// `Participant`, which leads their calls to the store's current owner: the process that runs its node. `Sharing` holds
// the participant's settings, and a `Link` is its connection to the owner (link.ts).

import {
  makeCore,
  KV_SERVICE,
  StoppedError,
  StoreFullError,
  type Clerk,
  type Query,
  type Waiting,
} from "../../../kvraft/internal.js";
import type { ClientEnd } from "../../../labrpc/internal.js";
import {
  backgroundRuntime,
  emitWarning,
  getOrMake,
  Internal,
  ProcessRef,
  processWide,
} from "../../../runtime/index.js";
import { realRuntime, TimeoutError, type CallOptions, type Runtime } from "../../../runtime/index.js";
import { resolveLimits } from "../../../transport/index.js";
import { onlineBackup } from "../../admin/backup/online.js";
import { RELEASE } from "../../config/release.js";
import { WrongDirectoryError } from "../../node/identity/identity.js";
import type { StoredContent } from "../../node/identity/identity-file.js";
import { untilClosed } from "../../client/ends.js";
import { storeBackup, type BeginBackup, type StoreBackupOptions, type StoreDirectory } from "../store-backup.js";
import { stopAfterClosing } from "../store-node.js";
import { MAX_DIRECT_GETS } from "./direct-reads.js";
import { SharedDirectory } from "./directory.js";
import type { Link, Sharing } from "./link.js";
import { Participant, type AttachedHandle } from "./participant.js";

/**
 * If another process stalls the opening for this long, the handle is returned, and its calls wait within their
 * timeouts.
 */
const OPEN_WAIT_MS = 2000;
const WAITING_WARNING_MS = 30_000;
/** These frequent reads cannot fail with STORE_FULL, so they skip the handler that explains that error. */
const READS = new Set<keyof Clerk>(["get", "getJSON", "read", "entry"]);

export interface SharedOptions extends Pick<Sharing, "node" | "limits" | "isCommand"> {
  readonly dataDir: string;
  readonly warn?: ((message: string) => void) | undefined;
}

/** A handle as its program sees it. The participant sees it as an `AttachedHandle`. */
export interface SharedHandle {
  readonly clerk: Clerk;
  /** The services of the owner's node. */
  readonly node: ClientEnd;
  readonly backup: (options?: StoreBackupOptions) => AsyncIterable<Uint8Array>;
  /** Like `backup`, but of the running group alone. */
  readonly backupOfOwner: BeginBackup;
}

/**
 * Returns this thread's participants, by directory. A program may load this package more than once, as bundlers do. The
 * copies then share the map if they are of the same release.
 */
const participants = (): Map<string, Participant> =>
  processWide(`sharedStores.${RELEASE}`, () => {
    const all = new Map<string, Participant>();
    process.on("beforeExit", () => all.forEach((each) => each.beforeExit()));
    return all;
  });

/** Removes a participant from the map, unless a newer one has taken its place. */
function forget(key: string, participant: Participant): void {
  if (participants().get(key) === participant) participants().delete(key);
}

/** @throws the errors of `openStore` */
export async function openShared(options: SharedOptions): Promise<SharedHandle> {
  const directory = await SharedDirectory.open(options.dataDir, options.isCommand);
  const stored = await directory.identity();
  const { engine } = options.node;
  if (stored !== null && engine !== undefined && engine !== (stored.engine ?? "raft")) {
    throw new WrongDirectoryError(
      `${directory.dataDir} was not written by the engine "${engine}"; leave that option out`,
    );
  }

  // Reuse this thread's participant for the store, unless the store has been replaced, or all its handles are closing.
  const key = `${options.isCommand ? "command" : "application"} ${directory.path}`;
  const earlier = participants().get(key);
  const goneError = await earlier?.sharing.directory.goneError();
  if (earlier !== undefined && (goneError !== undefined || earlier.isClosing)) forget(key, earlier);
  const participant = getOrMake(participants(), key, () => new Participant(sharingOf(options, directory)));

  const warn = warnerOf(participant, options.warn ?? emitWarning);
  const handle: AttachedHandle = { isClosing: false, onLink: (link) => warnOfLimits(options, link, warn) };
  const leave = async (limits: CallOptions): Promise<void> => {
    participant.handles.delete(handle);
    if (participant.handles.size > 0) return;
    forget(key, participant);
    await participant.detach(limits);
  };
  participant.handles.add(handle);
  participant.attach();
  if (participant.link !== undefined) handle.onLink(participant.link);
  await participant.lifecycleRef.during(untilOpen(participant));

  const failure = openingErrorOf(participant);
  if (failure === undefined) return handleOf(participant, handle, leave, warn, filesOf(participant.sharing, stored));
  await leave({});
  throw failure;
}

/** `atOpening` is the content of node.json when the handle was opened. It stands in if the file is gone since. */
function filesOf({ directory }: Sharing, atOpening: StoredContent | null): StoreDirectory {
  const identity = async (): Promise<StoredContent | null> => {
    const stored = await directory.identity().catch(() => null);
    return stored?.incarnation === directory.incarnation ? stored : atOpening;
  };
  return { path: directory.path, disk: directory.disk, identity };
}

/** Returns the error with which opening another handle fails, if any. */
function openingErrorOf({ failure, transientError, sharing }: Participant): Error | undefined {
  if (failure !== undefined) return failure;
  // A transient error fails the first opening, as it would for a store that is not shared. Later handles wait it out.
  const isFirstOpening = sharing.directory.incarnation === undefined;
  return isFirstOpening ? transientError : undefined;
}

function sharingOf(
  { node, limits, isCommand, warn = emitWarning }: SharedOptions,
  directory: SharedDirectory,
): Sharing {
  const runtime = {
    ...backgroundRuntime(),
    [Internal.runningJobs]: new Map(),
    // This keeps the process alive while the handles have calls in flight.
    [Internal.processRef]: new ProcessRef(realRuntime()),
  };
  return { directory, runtime, node, limits, isCommand, warn };
}

/**
 * Waits for a link or a failure for as long as this process is itself locking or loading the store. If it is only
 * waiting for another process, it gives up after one round, which lasts at most `OPEN_WAIT_MS`.
 */
async function untilOpen(participant: Participant): Promise<void> {
  const { runtime, isCommand } = participant.sharing;
  while (participant.link === undefined && participant.failure === undefined) {
    // A `kvraft` command waits less, because it has its own timeout.
    await Promise.race([participant.nextChange(), runtime.clock.sleep(isCommand ? OPEN_WAIT_MS / 4 : OPEN_WAIT_MS)]);
    const isWaitingForOthers = participant.takeover === "idle";
    if (isWaitingForOthers) return;
  }
}

/** Emits a warning, unless a handle of the same participant has emitted it within `quietMs`. */
type Warn = (message: string, quietMs: number) => void;

function warnerOf({ sharing, warnedAtMs }: Participant, emit: (message: string) => void): Warn {
  return (message, quietMs) => {
    const nowMs = sharing.runtime.clock.now();
    // Warnings that differ only in a process id or a duration count as the same.
    const kind = message.replaceAll(/process \d+|\d+ ms/g, "");
    if (nowMs - (warnedAtMs.get(kind) ?? -Infinity) < quietMs) return;
    warnedAtMs.set(kind, nowMs);
    emit(message);
  };
}

function warnOfLimits({ dataDir, limits, isCommand }: SharedOptions, { owner }: Link, warn: Warn): void {
  if (isCommand || owner.isCommand) return;
  const differences = Object.entries(limits).flatMap(([name, own]) => {
    const inForce = owner.limits[name] ?? own;
    return inForce === own ? [] : `${name} is ${inForce}, not ${own}`;
  });
  if (differences.length === 0) return;
  const what = `process ${owner.pid} owns ${dataDir}, so its options count: ${differences.join("; ")}`;
  warn(`${what}. Pass the same options wherever you open this store`, Infinity);
}

/**
 * Rethrows an error. A STORE_FULL error first gets the name of the owner's process, because the limits are the owner's,
 * and the caller's own options and heap may be ample.
 */
function rethrowStoreFull(participant: Participant, error: unknown): never {
  const addition = "; the limits are those of ";
  if (!(error instanceof StoreFullError) || error.message.includes(addition)) throw error;
  const message = `${error.message}${addition}${participant.ownerName}`;
  // The stack begins with a copy of the message, so both are changed.
  throw Object.assign(error, { stack: error.stack?.replace(error.message, () => message), message });
}

function handleOf(
  participant: Participant,
  handle: AttachedHandle,
  leave: (limits: CallOptions) => Promise<void>,
  warn: Warn,
  files: StoreDirectory,
): SharedHandle {
  const { runtime } = participant.sharing;
  const refOfCalls = runtime[Internal.processRef] as ProcessRef;
  const state = { name: "the store", isClosed: false };
  const options = {
    name: KV_SERVICE,
    servers: [untilClosed(participant.endOf("store"), state)],
    runtime,
    maxBytes: resolveLimits().maxClientFrameBytes,
    splitQueriesAt: MAX_DIRECT_GETS,
    onWaiting: ({ reason }: Waiting) =>
      warn(`calls of a shared store have no reply yet. ${reason}`, WAITING_WARNING_MS),
  };
  const core = makeCore(options, { readLocally: (query: Query) => participant.link?.readLocally?.(query) });

  let ownerAtClose: string | undefined;
  stopAfterClosing(core, runtime.clock, (limits) => {
    ownerAtClose = participant.ownerName;
    state.isClosed = true;
    return leave(limits);
  });

  // Errors name the owner's process if it may be their cause: a timeout of `close`, and STORE_FULL.
  const onCloseError = (error: unknown): never => {
    if (error instanceof TimeoutError && ownerAtClose !== undefined) error.message += `; it waited for ${ownerAtClose}`;
    throw error;
  };
  const onCallError = (error: unknown): never => rethrowStoreFull(participant, error);
  const whileClosing = (closing: Promise<unknown>): Promise<unknown> => {
    handle.isClosing = true;
    // Closing keeps the process alive, unless the store is closed already. Otherwise a "beforeExit" listener that calls
    // `close` would revive the event loop, be called again, and so on forever.
    return state.isClosed ? closing : participant.lifecycleRef.during(closing).catch(onCloseError);
  };

  // This wraps every method of the clerk.
  core.intercept((call, next) => {
    let result = next(call) as Promise<unknown>;
    const returnsPromise = call.facts.returns === undefined;
    if (returnsPromise && !READS.has(call.name)) result = result.catch(onCallError);

    // The client itself keeps the process alive only during a request. A composite call, which makes several requests,
    // can be pending between them, so it needs its own reference.
    if (call.facts.isComposite) return refOfCalls.during(result);
    return call.facts.closes ? whileClosing(result) : result;
  });

  const node = untilClosed(participant.endOf("node"), state);
  const backupOfOwner = backupThrough(node, runtime, state);
  return { clerk: core.clerk, node, backup: (given) => storeBackup(backupOfOwner, files, given), backupOfOwner };
}

/** Returns a function that begins a backup, and treats the owner's node as a cluster of one. */
function backupThrough(node: ClientEnd, runtime: Runtime, state: { readonly isClosed: boolean }): BeginBackup {
  const route = {
    // The timers of this runtime keep the process alive while the backup waits.
    runtime: { ...runtime, clock: realRuntime().clock },
    ids: () => [1],
    call: <R>(_id: number, method: string, args: unknown) => node.call<R>(method, args),
    fatalError: () => (state.isClosed ? new StoppedError("the store was closed before the backup completed") : null),
  };
  return (options, openDormant) => onlineBackup(route, options, openDormant);
}
