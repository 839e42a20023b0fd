// The base class of programs: the simulated applications that use a store while an operator works on it. The store's
// ledger records each append, so that reads can be checked.

import type { Host } from "../../../../sim/internal.js";
import type { Fleet } from "../fleet.js";
import type { Site, Store } from "../inventory.js";
import type { Write } from "../ledger.js";

/** The name of the programs' user, and the prefix of all keys that it may read and write. */
export const APP_USER = "app";
export const APP_PREFIX = "p";

/** A program pauses this long between two calls. */
export const THINK_MS = 400;
/** The manual promises that writes resume within about this time once a disk has room again. */
const RESUME_MS = 1000;

/** A program that appends to a key of its own, as an ordinary user, and reads it back. */
export abstract class Program {
  readonly host: Host;
  /** The number of appends that have been sent. */
  sent = 0;
  /** The start of the latest append that has been acknowledged. */
  servedAtMs = -Infinity;
  protected readonly fleet: Fleet;
  protected readonly store: Store;
  protected readonly key: string;
  protected isStopped = false;

  constructor(fleet: Fleet, store: Store) {
    this.fleet = fleet;
    this.store = store;
    this.host = fleet.makeHost();
    this.key = `${APP_PREFIX}${store.name}${this.host.name}/log`;
  }

  get name(): string {
    return `program ${this.host.name} of store ${this.store.name}`;
  }

  /** Describes what keeps the program from being served since `sinceMs`, or returns null. */
  problemSince(sinceMs: number): string | null {
    return this.servedAtMs >= sinceMs ? null : `${this.name} still waits; ${this.describeOutage()}`;
  }

  stop(): void {
    this.isStopped = true;
  }

  /** Repeats `round` with pauses until the program is stopped. Any error that it throws is a violation. */
  protected loop(round: () => Promise<void>): void {
    const run = async (): Promise<void> => {
      for (; !this.isStopped; await this.fleet.clock.sleep(THINK_MS)) await round();
    };
    run().catch((error: Error & { code?: string }) => {
      if (!this.isStopped) this.fleet.fail("error", `${this.name} has got ${error.code}: ${error.message}`);
    });
  }

  /** Records the next append. `send` resolves to whether it was acknowledged. */
  protected async append(send: (write: Write) => Promise<boolean>): Promise<void> {
    const { clock } = this.fleet;
    const beganAtMs = clock.now();
    const write = this.store.ledger.begin(this.key);
    this.sent++;
    if (!(await send(write))) return;
    write.acknowledgedAtMs = clock.now();
    this.servedAtMs = beganAtMs;
  }

  protected checkRead(value: string, readAtMs: number): void {
    const problem = this.store.ledger.problemOf(this.key, value, readAtMs);
    if (problem !== null) this.fleet.fail("rightCluster", `${this.name} reads that ${problem}`);
  }

  /** Describes why the program's calls do not succeed, for the message of a violation. */
  protected abstract describeOutage(): string;

  /**
   * Whether a write sent at `sinceMs` may be refused for lack of space. That takes a cluster in which no majority has
   * room.
   */
  protected mayLackSpace(sinceMs: number): boolean {
    const lacksSpace = ({ fullUntilMs }: Site, voters: Site["voters"]): boolean => {
      const roomy = voters.filter(({ machine }) => (fullUntilMs.get(machine) ?? -Infinity) + RESUME_MS < sinceMs);
      const running = roomy.filter((voter) => this.fleet.pool.machineOf(voter).node !== null);
      return roomy.length < voters.length && 2 * running.length <= voters.length;
    };
    // A removal takes effect before the operator's command returns.
    const staying = ({ voters }: Site): Site["voters"] => voters.filter(({ isRemoved }) => !isRemoved);
    const { hasFullDisks, sites } = this.store;
    return hasFullDisks || sites.some((site) => lacksSpace(site, site.voters) || lacksSpace(site, staying(site)));
  }
}
