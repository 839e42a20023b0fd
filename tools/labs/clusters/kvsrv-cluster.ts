// The lab tester's setup for the labs `kvsrv` and `lock`: an unreplicated store whose puts name the expected version.

import { Network, Server } from "../../../labrpc/internal.js";
import { ClerkLink } from "./clerk-link.js";
import type { KVSrv, VersionedClerk } from "../contract-2025.js";
import { rejectNeedlessErrMaybe } from "./doubts.js";
import type { Lab, Meter } from "../lab.js";

/** The single server of the versioned store on the labs' network, with any number of clerks. */
export class KVSrvCluster implements Meter {
  readonly servers = 1;
  readonly net: Network;
  readonly server: KVSrv;
  readonly #lab: Lab;
  readonly #isReliable: boolean;
  #clerks = 0;
  #operations = 0;

  constructor(lab: Lab, { unreliable = false } = {}) {
    this.#lab = lab;
    this.#isReliable = !unreliable;
    this.net = new Network(lab.runtime);
    this.net.reliable(!unreliable);
    this.server = lab.subject.solutions.startKVSrv({ runtime: lab.runtime });
    this.net.addServer("server-0", new Server(this.server.service));
    lab.addMeter(this);
  }

  /**
   * Creates a clerk with its own endpoint. Its calls count as operations, and a put may return ErrMaybe (outcome
   * unknown) only if the clerk had to resend it.
   */
  makeClerk(link?: ClerkLink): VersionedClerk {
    const { subject, runtime } = this.#lab;
    const end = this.net.makeEnd(`c${this.#clerks++}>0`, "server-0");
    const counter = link ?? new ClerkLink(runtime.clock);
    const own = subject.solutions.makeKVSrvClerk(counter.wrap([end])[0]!, { runtime });
    const clerk = rejectNeedlessErrMaybe(own, counter, () => this.#isReliable && link === undefined);
    return {
      get: (key) => this.#counted(clerk.get(key)),
      put: (key, value, version) => this.#counted(clerk.put(key, value, version)),
    };
  }

  #counted<T>(operation: T): T {
    this.#operations++;
    return operation;
  }

  operations(): number {
    return this.#operations;
  }

  shutdown(): Promise<void> {
    this.net.cleanup();
    return Promise.resolve();
  }
}
