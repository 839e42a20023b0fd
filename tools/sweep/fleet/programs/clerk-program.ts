// A fleet's program that uses a Clerk to append, read, watch and lock, and checks what it sees. Meanwhile the operator
// changes, moves and restores clusters.

import type { Random } from "../../../../runtime/index.js";
import type { KvClient } from "../../../../server/internal.js";
import { pick } from "../../index.js";
import { codeOf, type Fleet } from "../fleet.js";
import { textOf, type Store } from "../inventory.js";
import type { ProgramPlan } from "../plan.js";
import { APP_PREFIX, Program, THINK_MS } from "./program.js";

const LOCK = `${APP_PREFIX}locks/one`;
const LOCK_TTL_MS = 3000;
/** On slow disks, the lock's TTL is extended by this many syncs. */
const LOCK_TTL_SYNCS = 8;
/** The program reads its key after this many appends. */
const READ_EVERY = 3;

/** A program with one client for its whole life. It never gets another address, and its calls have no timeout. */
export class ClerkProgram extends Program {
  readonly #client: KvClient;
  readonly #plan: ProgramPlan;
  /** The value of the key as of the last event of the watch. */
  #watched = "";
  /**
   * The last acknowledged append, with the store's number of restores and the time when it was sent. The watch must
   * show it, unless a restore or the loss of its shard may have undone it since.
   */
  #expected = { text: "", restores: 0, sinceMs: 0 };
  /** The store's number of restores when the client was last known to use the newest cluster. */
  #restores: number;

  constructor(fleet: Fleet, store: Store, plan: ProgramPlan, random: Random) {
    super(fleet, store);
    this.#plan = plan;
    this.#restores = store.restores;
    const nodes = this.#addresses(random);
    fleet.note(`${this.name} starts with ${nodes.join(",")}`);
    this.#client = fleet.connect(store.home, {
      secret: store.secret,
      host: this.host,
      nodes,
      connectTimeoutMs: Infinity,
    });
    this.loop(() => this.#write());
    if (!plan.coordinates) return;
    this.loop(() => this.#watch());
    this.loop(() => this.#lock());
  }

  override problemSince(sinceMs: number): string | null {
    const { text, restores, sinceMs: sentAtMs } = this.#expected;
    const mayBeUndone = restores < this.store.restores || this.store.wasLost(this.key, sentAtMs);
    const isWatched = !this.#plan.coordinates || mayBeUndone || ` ${this.#watched}`.includes(` ${text}`);
    return super.problemSince(sinceMs) ?? (isWatched ? null : `the watch of ${this.name} is at "${this.#watched}"`);
  }

  override stop(): void {
    super.stop();
    void this.#client.close();
  }

  protected override describeOutage(): string {
    return this.#client.describeOutage();
  }

  #addresses(random: Random): string[] {
    const { addresses, former } = this.store.home;
    if (this.#plan.addresses === "one") {
      this.store.features.add("oneAddress");
      return [pick(random, addresses)];
    }
    const outdated = former.map(textOf).filter((address) => !addresses.includes(address));
    // A client chooses the cluster to which most of its addresses belong. The former member's address may belong to
    // another cluster by now, so the members must outnumber it.
    const isOutdated = this.#plan.addresses === "outdated" && addresses.length > 1 && outdated.length > 0;
    return isOutdated ? [pick(random, outdated), ...addresses] : addresses;
  }

  async #write(): Promise<void> {
    const { clerk } = this.#client;
    const { restores } = this.store;
    const sinceMs = this.fleet.clock.now();
    await this.append(async ({ key, text }) => {
      const isDone = await clerk.append(key, text).then(
        () => true,
        (error: unknown) => this.#excuse(error, sinceMs),
      );
      if (!isDone) return false;
      this.#expected = { text, restores, sinceMs };
      this.#restores = restores;
      return true;
    });
    if (this.sent % READ_EVERY !== 0 || this.isStopped) return;
    const readAtMs = this.fleet.clock.now();
    this.checkRead(await clerk.get(this.key), readAtMs);
  }

  /**
   * Returns false if kvraft's manual allows this error for a call made at `sinceMs`, and otherwise throws it.
   * `restores` is the number of restores from a backup that the client had seen by then. `wasLost` says whether the
   * key's shard has been lost with its group since.
   */
  #excuse(error: unknown, sinceMs: number, restores = this.#restores, wasLost = false): false {
    const isRestored = wasLost || restores < this.store.restores;
    if (isRestored && ["SESSION_EXPIRED", "COMPACTED", "LOCK_LOST", "LEASE_ENDED"].includes(codeOf(error))) {
      return false;
    }
    if ((this.store.hasFullDisks || this.store.mayDiverge) && codeOf(error) === "COMPACTED") return false;
    if (codeOf(error) === "DISK_FULL" && this.mayLackSpace(sinceMs)) return false;
    if (this.store.shardMap.haveGroupsLeft && codeOf(error) === "GROUP_LEFT") return false;
    throw error;
  }

  /** Lists the key and watches it, until a restore ends the watch. Each event must add exactly one append. */
  async #watch(): Promise<void> {
    const { clerk } = this.#client;
    const restores = this.#restores;
    const sinceMs = this.fleet.clock.now();
    const { entries, revision } = await clerk.list(this.key);
    this.#watched = String(entries[0]?.value ?? "");
    try {
      for await (const { changes } of clerk.watch(this.key, { from: revision + 1 })) {
        const value = changes.map((change) => (change.type === "put" ? change.entry.value : "deleted")).join();
        if (!value.startsWith(this.#watched) || !/^\d+ $/.test(value.slice(this.#watched.length))) {
          this.fleet.fail("watchWhole", `${this.name} sees "${value}" after "${this.#watched}"`);
        }
        this.#watched = value;
      }
    } catch (error) {
      this.#excuse(error, sinceMs, restores, this.store.wasLost(this.key, sinceMs));
    }
  }

  /**
   * Takes the store's lock once. The fencing token must be new, and above all tokens that were handed out before the
   * call.
   */
  async #lock(): Promise<void> {
    const { ledger } = this.store;
    const { highestToken } = ledger;
    const restores = this.#restores;
    const sinceMs = this.fleet.clock.now();
    const excuse = (error: unknown): false => this.#excuse(error, sinceMs, restores, this.store.wasLost(LOCK, sinceMs));
    const ttlMs = LOCK_TTL_MS + LOCK_TTL_SYNCS * (this.fleet.plan.slowSyncMs ?? 0);
    const lock = await this.#client.clerk.lock(LOCK, { ttlMs }).catch(excuse);
    if (lock === false) return;
    const { token } = lock;
    if (token <= highestToken || ledger.tokens.has(token)) {
      this.fleet.fail("lockTokens", `${this.name} has got token ${token}, after ${ledger.highestToken} was handed out`);
    }
    ledger.tokens.add(token);
    ledger.highestToken = Math.max(ledger.highestToken, token);
    await this.fleet.clock.sleep(2 * THINK_MS);
    await lock.release().catch(excuse);
  }
}
