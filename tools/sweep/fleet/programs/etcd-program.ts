// A fleet's program that uses etcd's API. Meanwhile the operator changes, moves and restores clusters.

import { etcdError, Status } from "../../../../etcd/errors.js";
import type * as M from "../../../../etcd/messages.js";
import type { Random } from "../../../../runtime/index.js";
import { pick } from "../../index.js";
import type { Fleet } from "../fleet.js";
import type { Service, Store } from "../inventory.js";
import { ETCD_METHOD, type EtcdCall, type EtcdMethods, type EtcdReply } from "./etcd-port.js";
import { APP_USER, Program } from "./program.js";

const CALL_TIMEOUT_MS = 2000;
/** On slow disks, the timeout grows by this many syncs, because a write waits for the one in flight and for its own. */
const CALL_TIMEOUT_SYNCS = 2;
/** A client of etcd retries after these statuses. */
const PASSING: readonly number[] = [Status.unavailable, Status.deadlineExceeded];

const NO_BOUNDS = { minModRevision: 0, maxModRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 };
const PLAIN_RANGE = { rangeEnd: "", limit: 0, revision: 0, sortOrder: 0, sortTarget: 0, ...NO_BOUNDS };
const NO_OPERANDS = { rangeEnd: "", version: 0, createRevision: 0, value: "", lease: 0 };
const EQUAL = 0;
const MOD_REVISION = 2;

/**
 * A program that logs in to the etcd port, and appends by compare-and-swap. etcd's clients do not check a cluster's
 * identity, so the operator keeps their endpoints up to date, and no call reaches a node other than the one it was
 * meant for.
 */
export class EtcdProgram extends Program {
  readonly #random: Random;
  #endpoint: Service | undefined;
  #token = "";
  #lastProblem = "no call has failed";

  constructor(fleet: Fleet, store: Store, random: Random) {
    super(fleet, store);
    this.#random = random;
    store.features.add("etcd");
    this.loop(() => this.#round());
  }

  protected override describeOutage(): string {
    return this.#lastProblem;
  }

  async #round(): Promise<void> {
    this.#token ||= (await this.#call("authenticate", { name: APP_USER, password: this.store.secret }))?.token ?? "";
    if (this.#token === "") return;
    const { key } = this;
    const readAtMs = this.fleet.clock.now();
    const request = { key, serializable: false, keysOnly: false, countOnly: false, ...PLAIN_RANGE };
    const read = await this.#call("range", request);
    if (read === null) return;
    const { value = "", modRevision = 0 } = read.kvs?.at(0) ?? {};
    this.checkRead(String(value), readAtMs);
    await this.append(async ({ text }) => {
      const put = {
        key,
        value: `${String(value)}${text}`,
        lease: 0,
        prevKv: false,
        ignoreValue: false,
        ignoreLease: false,
      };
      const compare: M.Compare = { key, result: EQUAL, target: MOD_REVISION, modRevision, ...NO_OPERANDS };
      const success = [{ requestPut: put, requestRange: null, requestDeleteRange: null, requestTxn: null }];
      return (await this.#call("txn", { compare: [compare], success, failure: [] }))?.succeeded === true;
    });
    // The next read picks a node anew, because only a different node could return a value without this write.
    this.#endpoint = undefined;
  }

  /**
   * Resolves to null if the call may be repeated. The next one then goes to another endpoint. @throws any other error
   */
  async #call<K extends keyof EtcdMethods>(
    method: K,
    request: EtcdMethods[K]["request"],
  ): Promise<EtcdMethods[K]["response"] | null> {
    const { clock, pool, slowSyncMs } = this.fleet;
    const { members } = this.store.home;
    if (members.length === 0) return null;
    const known = members.find((member) => member === this.#endpoint);
    const endpoint = (this.#endpoint = known ?? pick(this.#random, members));
    const machine = pool.machineOf(endpoint);
    const end = this.host.end(machine.host.name, () => machine.service === endpoint);
    const call: EtcdCall = { method, token: this.#token, request };
    const sinceMs = clock.now();
    const timeout = clock.sleep(CALL_TIMEOUT_MS + CALL_TIMEOUT_SYNCS * slowSyncMs).then(() => null);
    const reply = await Promise.race([end.call<EtcdReply>(ETCD_METHOD, call), timeout]);
    if (reply !== null && "response" in reply) return reply.response as EtcdMethods[K]["response"];
    this.#endpoint = undefined;
    this.#lastProblem = `${method} at ${machine.host.name}: ${reply?.message ?? "no reply"}`;
    if (reply === null || PASSING.includes(reply.status)) return null;
    if (reply.message === etcdError("noSpace").message && this.mayLackSpace(sinceMs)) return null;
    throw Object.assign(new Error(this.#lastProblem), { code: `status ${reply.status}` });
  }
}
