// Holds what all services of a `simulateStore` run share: the network, and the lazily loaded code that starts them
// (services/). A service is a Node program that `cluster.run` starts, and the first one creates the `ServiceHost`.

import { InvalidArgumentError } from "../runtime/index.js";
import type { Scope, Scopes } from "../sim/internal.js";
import type { Member } from "./machines.js";
import { ProgramNetwork, type Journal, type Place } from "./network/index.js";
import type { Boot, BootContext, ServiceSpec, StoreAccess } from "./services/index.js";

type Services = typeof import("./services/index.js");

const FIRST_PID = 1000;

/** The module services/index.js, once the first `cluster.run` in this process has loaded it. */
let loaded: Services | undefined;

export class ServiceHost {
  readonly network: ProgramNetwork;
  readonly #scopes: Scopes;
  readonly #names = new Set<string>();
  #boots = 0;

  constructor(scopes: Scopes, journal: Journal, placeOf: (scope: Scope) => Place) {
    this.#scopes = scopes;
    if (loaded === undefined) scopes.realWork.push(() => load(scopes));
    const nextEvent = scopes.main.clock.sleep(0);
    this.network = new ProgramNetwork({
      scopes,
      journal,
      placeOf,
      fetch: async (endpoint, args) => {
        await nextEvent;
        return (loaded as Services).fetchOver(endpoint, this.network.realWork, args);
      },
    });
  }

  /** @throws InvalidArgumentError if a service has this name already. */
  reserve(name: string): void {
    if (this.#names.has(name.toLowerCase())) {
      throw new InvalidArgumentError(`a machine is named ${name} already; give each its own name`, "name");
    }
    this.#names.add(name.toLowerCase());
  }

  announce({ name, host }: Member): void {
    this.network.names.add(name, host);
  }

  /** Creates the process for one start of a service. The caller must be running as code of that service's machine. */
  boot(spec: ServiceSpec, store: StoreAccess, context: Pick<BootContext, "print" | "kill" | "warn">): Boot {
    const { network } = this;
    return new (loaded as Services).Boot(spec, {
      ...context,
      store,
      pid: FIRST_PID + this.#boots++,
      scopes: this.#scopes,
      endpoint: network.current(),
      realWork: network.realWork,
    });
  }
}

async function load(scopes: Scopes): Promise<void> {
  try {
    loaded = await import("./services/index.js");
  } catch (error) {
    scopes.fail(error as Error);
  }
}
