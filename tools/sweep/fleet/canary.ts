// The canary is a key that steps/divergence.ts makes some replicas store wrongly. This class checks that no rebuild or
// shard move destroys its last right copy. No checked client reads the key, because a wrong replica serves what it has
// until a comparison of the replicas' hashes finds it.

import { shardOf } from "../../../shards/internal.js";
import type { Fleet } from "./fleet.js";
import { nameOf, type Service, type Site } from "./inventory.js";

export class Canary {
  readonly key: string;
  /** The value that the client has written. A wrong replica stores "wrong" instead. */
  readonly right: string;
  readonly shard: number | null;
  /**
   * The group to which the key's shard is to move. It stays unset, so that the move is not checked, if a fault may make
   * a running voter unreachable meanwhile.
   */
  target: Site | undefined;
  readonly #fleet: Fleet;
  readonly #site: Site;
  /** The value that each node had when it last had the key. */
  readonly #seen = new Map<Service, unknown>();
  readonly #downAtMs = new Map<Service, number>();
  /** Whether catching up has given every voter the wrong value, as the manual allows. */
  #isLost = false;

  constructor(fleet: Fleet, site: Site, key: string) {
    this.#fleet = fleet;
    this.#site = site;
    this.key = key;
    this.right = `the right value of ${key}`;
    this.shard = site.store.isSharded ? shardOf(key, site.store.plan.shards) : null;
  }

  /** Makes a running node store another value when it applies the write. */
  misapplyOn(member: Service): void {
    const store = this.#fleet.pool.machineOf(member).node?.groupOf("kv").kv?.store;
    if (store === undefined) return;
    this.#fleet.note(`${nameOf(member)} will apply the write of ${this.key} wrongly`);
    const falsify = (part: unknown): unknown => {
      if (Array.isArray(part)) return part.map(falsify);
      return part === this.right ? "wrong" : part;
    };
    const apply = store.apply.bind(store);
    store.apply = (op, context) => apply(falsify(op) as typeof op, context);
  }

  /** Returns undefined if the node is down, or does not have the key. */
  valueOn(member: Service): unknown {
    const group = this.#fleet.pool.machineOf(member).node?.groupOf("kv").kv?.group;
    const store = this.shard === null ? group : group?.slots.get(this.shard)?.store;
    return store?.view.items.get(this.key)?.value;
  }

  /** Notes the replicas' values, and checks a move. Call it often. */
  observe(): void {
    const { clock, pool } = this.#fleet;
    const { members, joiners, voters } = this.#site;
    for (const member of [...members, ...joiners]) {
      this.#seen.set(member, this.valueOn(member) ?? this.#seen.get(member));
      if (pool.machineOf(member).node === null) this.#downAtMs.set(member, clock.now());
    }
    this.#isLost ||= voters.every((voter) => this.#seen.get(voter) === "wrong");
    if (this.target?.members.some((member) => this.valueOn(member) === "wrong")) this.#onWrongMove(this.target);
  }

  /** The voters of the key's first cluster that were right when they last had it. */
  get rightVoters(): Service[] {
    return this.#site.voters.filter((voter) => this.#seen.get(voter) === this.right);
  }

  /** Checks a replica whose rebuild is about to begin. */
  onRebuild(member: Service): void {
    this.observe();
    const { rightVoters } = this;
    if (this.#isLost || rightVoters.length !== 1 || rightVoters[0] !== member) return;
    this.#fleet.fail("lastCopyKept", `${nameOf(member)} is rebuilt, although only it has ${this.right}`);
  }

  #onWrongMove({ name }: Site): void {
    this.target = undefined;
    const sinceMs = this.#fleet.clock.now() - this.#fleet.reconnectMs;
    const voter = this.rightVoters.find((each) => (this.#downAtMs.get(each) ?? -Infinity) < sinceMs);
    if (voter === undefined) return;
    this.#fleet.fail("lastCopyKept", `a wrong value has moved to ${name}, although ${nameOf(voter)} had ${this.right}`);
  }
}
