// Simulated DNS. A network without a `NameServer` connects by host name directly. With one, each host has an IP
// address, and each process resolves names as Node does: on two threads, in order, and without a way to cancel a
// lookup.

import { getOrMake, type Resolver } from "../../runtime/index.js";
import type { Fabric, Host } from "./host.js";

/** How one lookup ends. */
export interface LookupOutcome {
  readonly delayMs: number;
  /** If set, the lookup fails with this code. */
  readonly code?: "ENOTFOUND" | "EAI_AGAIN";
}

const nameServers = new WeakMap<Fabric, NameServer>();

export const nameServerOf = (network: Fabric): NameServer | undefined => nameServers.get(network);

/** The addresses of a network's hosts, and the behaviour of their lookups. */
export class NameServer {
  /** Called when a lookup gets its thread. */
  outcomeOf: (name: string) => LookupOutcome = () => ({ delayMs: 1 });
  /**
   * If true, a host gets another address at each crash, as a pod does. Its old one goes to the next host that crashes.
   */
  changesAddresses = false;
  readonly #addresses = new Map<string, string>();
  #released: string | undefined;
  #allocated = 0;

  /** Create it before the network's processes start. */
  constructor(network: Fabric) {
    nameServers.set(network, this);
  }

  addressOf(name: string): string {
    return getOrMake(this.#addresses, name, () => this.#allocate());
  }

  /** Gives a host another address. Its open connections stay. */
  assign(name: string, address: string): void {
    this.#addresses.set(name, address);
  }

  /** Returns the name of the host that has one of these addresses now. */
  ownerOf(addresses: readonly string[]): string | undefined {
    for (const [name, address] of this.#addresses) if (addresses.includes(address)) return name;
    return undefined;
  }

  onCrash(name: string): void {
    if (!this.changesAddresses) return;
    const old = this.addressOf(name);
    this.assign(name, this.#released ?? this.#allocate());
    this.#released = old;
  }

  #allocate(): string {
    const number = ++this.#allocated;
    return `10.0.${number >> 8}.${number & 255}`;
  }
}

/** The resolver of one process. */
export class SimResolver implements Resolver {
  readonly threads = 2;
  readonly #host: Host;
  readonly #server: NameServer;
  readonly #tell: (act: () => void) => void;
  readonly #queue: (() => void)[] = [];
  #busyThreads = 0;

  /** `tell` runs a callback of the process, unless that has crashed. */
  constructor(host: Host, server: NameServer, tell: (act: () => void) => void) {
    this.#host = host;
    this.#server = server;
    this.#tell = tell;
  }

  now(): number {
    return this.#host.network.clock.now();
  }

  async lookup(name: string): Promise<readonly string[]> {
    if (this.#busyThreads < this.threads) {
      this.#busyThreads++;
    } else {
      await new Promise<void>((resolve) => this.#queue.push(resolve));
    }

    const { delayMs, code } = this.#server.outcomeOf(name);
    // The address is read first, so a slow answer may be outdated when it arrives.
    const address = this.#server.addressOf(name);
    await new Promise<void>((resolve) => this.#host.network.clock.setTimeout(() => this.#tell(resolve), delayMs));

    const next = this.#queue.shift();
    if (next === undefined) {
      this.#busyThreads--;
    } else {
      next();
    }
    if (code !== undefined) throw Object.assign(new Error(`getaddrinfo ${code} ${name}`), { code });
    return [address];
  }
}
