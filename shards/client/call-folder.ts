// Finds the one folder that a call to a sharded store touches, so that the router can choose its shard. A call that
// touches several folders is refused even if they share a shard, so that a program does not work by chance and then
// break with other keys or another number of shards.

import { InvalidArgumentError, KvraftError } from "../../runtime/index.js";
import type { Call } from "../../service/internal.js";
import {
  CrossFolderError,
  DeleteRangeAt,
  EntryQueryAt,
  GrantAt,
  leaseOfPut,
  OpAt,
  OpKind,
  QueryAt,
  QueryKind,
  RANGE,
  RevokeAt,
  showKey,
  TransactionAt,
  WatchQueryAt,
} from "../../kvraft/internal.js";
import { StreamKind, ttlOfPut } from "../../kvraft/internal.js";
import type { Query, StreamQuery, TransactionOp, WriteOp } from "../../kvraft/internal.js";
import { SHARDED } from "../errors.js";
import { folderOf, isWithinFolder } from "../folders.js";

export class CallFolders {
  /** The folder of each lease that was opened through this router and not released. */
  readonly #leases = new Map<number, string>();
  /** The name and the folder of the call that is being examined. */
  #name = "";
  #folder: string | undefined;

  /**
   * Returns the folder of a call, or the number of its shard if the call's `route` is a number. `isExact` says that the
   * prefix of a watch stands for one key. @throws KvraftError
   */
  of({ isCommand, what, options: { name = "the call", route, isExact = false } }: Call): string | number {
    if (typeof route === "number") {
      if ((what as StreamQuery)[0] === StreamKind.watch && !isExact) {
        this.#checkPrefix(name, (what as StreamQuery)[WatchQueryAt.prefix] as string);
      }
      return route;
    }
    this.#name = name;
    this.#folder = route === undefined ? undefined : folderOf(route);
    if (isCommand) {
      this.#command(what as WriteOp);
    } else {
      this.#query(what as Query | StreamQuery, isExact);
    }
    return this.#folder ?? "";
  }

  #query(query: Query | StreamQuery, isExact: boolean): void {
    if (typeof query === "string") {
      this.#key(query);
    } else if (query[0] === QueryKind.entry) {
      this.#key(query[EntryQueryAt.key]);
    } else if (query[0] === QueryKind.changes && isExact) {
      this.#key(query[QueryAt.key]);
    } else if (query[0] === QueryKind.list || query[0] === QueryKind.changes) {
      this.#prefix(query[QueryAt.key]);
    } else if (this.#folder === undefined) {
      throw new KvraftError(
        SHARDED,
        `${this.#name}: the store has become sharded since this call began; start it again`,
      );
    }
  }

  #command(op: WriteOp): void {
    if (op[0] === OpKind.transaction) {
      for (const [key, field] of op[TransactionAt.conditions]) {
        if (field === RANGE) {
          this.#prefix(key);
        } else {
          this.#key(key);
        }
      }
      for (const step of [...op[TransactionAt.thenOps], ...op[TransactionAt.otherwiseOps]]) this.#step(step);
    } else if (op[0] === OpKind.grant || op[0] === OpKind.revoke) {
      if (this.#folder === undefined) {
        throw new InvalidArgumentError(
          'a lease in a sharded store holds the keys of one folder; call lease({ folder: "…" })',
        );
      }
      if (op[0] === OpKind.grant) {
        this.#leases.set(op[GrantAt.lease], this.#folder);
      } else {
        this.#leases.delete(op[RevokeAt.lease]);
      }
    } else {
      this.#step(op as TransactionOp);
    }
  }

  #step(op: TransactionOp): void {
    if (op[0] === OpKind.deleteRange) return this.#prefix(op[DeleteRangeAt.prefix]);
    this.#key(op[OpAt.key]);
    const lease = leaseOfPut(op);
    const folder = lease === undefined || ttlOfPut(op) !== undefined ? undefined : this.#leases.get(lease);
    if (folder === undefined || folder === this.#folder) return;
    const what = `the lease holds keys of the folder ${showKey(folder)}, not ${showKey(op[OpAt.key])}`;
    throw new CrossFolderError(`${this.#name}: ${what}; open a lease for that key's folder`);
  }

  #prefix(prefix: string): void {
    this.#checkPrefix(this.#name, prefix);
    this.#key(prefix);
  }

  #checkPrefix(name: string, prefix: string): void {
    if (isWithinFolder(prefix)) return;
    const what = `the store is sharded by folder, and the prefix ${showKey(prefix)} matches keys of many folders`;
    // A prefix such as "user:" is no folder's name, and "user:/" would silently match nothing.
    const folder = folderOf(prefix);
    const example = /[\p{L}\p{N}]$/u.test(folder)
      ? `${prefix}/`
      : `${prefix.slice(0, prefix.length - folder.length)}acme/`;
    const advice = `name one folder, as in ${showKey(example)}${name === "list" ? ", or use scan" : ""}`;
    throw new CrossFolderError(`${name}: ${what}; ${advice}`);
  }

  #key(key: string): void {
    const folder = folderOf(key);
    if ((this.#folder ??= folder) === folder) return;
    const what = `the store is sharded by folder, and ${showKey(key)} is outside the folder ${showKey(this.#folder)}`;
    throw new CrossFolderError(`${this.#name}: ${what}; keep keys that change together under one first path segment`);
  }
}
