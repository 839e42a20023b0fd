// The server of single-decree Paxos: an RPC service that validates the proposers' requests (messages.ts), and passes
// them to its `AcceptorStore`.

import {
  requiredFields,
  checkOptions,
  integer,
  InvalidArgumentError,
  mustBe,
  type Check,
} from "../../runtime/index.js";
import { makeService, type Service } from "../../labrpc/internal.js";
import { BadMessageError } from "../../consensus/index.js";
import type { Storage } from "../../storage/index.js";
import { AcceptorStore, type AcceptorStats } from "./acceptor-store.js";
import { checkKey, checkVersion } from "./settings.js";

/** The options of `startAcceptor`. */
export interface AcceptorOptions {
  /** A dedicated `Persister` or result of `openStorage`. Promises and votes are stored before they are acknowledged. */
  readonly storage: Storage;
  /** The journal size in bytes above which it is compacted into a snapshot. At least 1; default 1 MiB. */
  readonly snapshotFrom?: number;
}

/** A server that acts as one acceptor for all registers. */
export interface AcceptorServer {
  /** The service "Acceptor", to be registered on a labrpc Server. */
  readonly service: Service;
  stats(): AcceptorStats;
}

const something: Check<unknown> = (value, field) => {
  if (value !== undefined) return value;
  throw mustBe(field, "any value", value);
};
const aBallot = requiredFields({ n: integer(Number.MIN_SAFE_INTEGER), proposerId: integer(1) });
const aRegister = { key: checkKey, version: checkVersion };
const inBallot = requiredFields({ ...aRegister, ballot: aBallot });
const proposal = requiredFields({ ...aRegister, ballot: aBallot, value: something, author: aBallot });
const readRequest = requiredFields({ key: checkKey }, { version: checkVersion });
const trimming = requiredFields({ key: checkKey, below: checkVersion });

/**
 * Starts an acceptor from the state in its storage. Only the storage needs closing, which is up to the caller. After a
 * failed write, the acceptor replies to each call with an error (STORAGE_FAILED).
 */
export function startAcceptor(options: AcceptorOptions): AcceptorServer {
  checkOptions("startAcceptor", options, ["storage", "snapshotFrom"]);
  const { storage, snapshotFrom = 1 << 20 } = options;
  if (!(snapshotFrom >= 1)) {
    throw new InvalidArgumentError(`snapshotFrom must be at least 1 byte, got ${String(snapshotFrom)}`);
  }
  const store = new AcceptorStore(storage, snapshotFrom);
  const service = makeService("Acceptor", {
    Prepare: on(inBallot, ({ ballot, ...register }) => store.prepare(register, ballot)),
    Accept: on(proposal, ({ author, ballot, value, ...register }) => store.accept(register, ballot, { value, author })),
    Learn: on(inBallot, ({ ballot, ...register }) => {
      store.learn(register, ballot);
      return DONE;
    }),
    Look: on(readRequest, ({ key, version }) => store.read(key, version)),
    Versions: on(requiredFields({ key: checkKey }), ({ key }) => store.versions(key)),
    Trim: on(trimming, async ({ below, key }) => {
      await store.trim(key, below);
      return DONE;
    }),
  });
  return { service, stats: () => store.stats() };
}

const DONE = { done: true };

/** Wraps a handler so that the whole message is validated first, and a malformed one changes nothing. */
function on<T, R>(check: Check<T>, act: (message: T) => R): (args: unknown) => R {
  return (args) => {
    let message: T;
    try {
      message = check(args, "");
    } catch (error) {
      throw new BadMessageError(`the acceptor rejected an invalid message: ${(error as Error).message}`);
    }
    return act(message);
  };
}
