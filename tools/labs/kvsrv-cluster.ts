import { Network, Server } from "../../labrpc/internal.js";
import type { KVSrv, VersionedClerk } from "./contract-2025.js";
import type { Lab, Meter } from "./lab.js";

/** The single server of the versioned store on the labs' network, with any number of clerks. */
export class KVSrvCluster implements Meter {
  readonly servers = 1;
  readonly net: Network;
  readonly server: KVSrv;
  readonly #lab: Lab;
  #clerks = 0;
  #operations = 0;

  constructor(lab: Lab, { unreliable = false } = {}) {
    this.#lab = lab;
    this.net = new Network(lab.runtime);
    this.net.reliable(!unreliable);
    this.server = lab.subject.solutions.startKVSrv({ runtime: lab.runtime });
    this.net.addServer("server-0", new Server(this.server.service));
    lab.addMeter(this);
  }

  /** Creates a clerk with its own endpoint. Its calls count as operations. */
  makeClerk(): VersionedClerk {
    const { subject, runtime } = this.#lab;
    const end = this.net.makeEnd(`c${this.#clerks++}>0`, "server-0");
    const clerk = subject.solutions.makeKVSrvClerk(end, { runtime });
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
