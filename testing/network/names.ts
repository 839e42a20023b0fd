import { getOrMake } from "../../runtime/index.js";
import type { Host } from "../../sim/internal.js";

export const LOOPBACK = "127.0.0.1";

const OWN_HOST = /^(localhost|127(\.\d+){3}|0\.0\.0\.0|::1?)$/;

/** The host names and IP addresses by which programs reach each other. */
export class Names {
  /** The hosts, by name and by address. */
  readonly #hosts = new Map<string, Host>();
  readonly #addresses = new Map<string, string>();

  add(name: string, host: Host): void {
    this.#hosts.set(name.toLowerCase(), host);
    this.#hosts.set(this.addressOf(host.name), host);
  }

  /** Returns the host that `from` reaches by this name or address. */
  find(name: string, from: Host): Host | undefined {
    const lowerCase = name.toLowerCase();
    return OWN_HOST.test(lowerCase) ? from : this.#hosts.get(lowerCase);
  }

  /** Returns the address of a host, given the simulator's name for it. `from` sees itself as the loopback address. */
  addressOf(hostName: string, from?: Host): string {
    if (hostName === from?.name) return LOOPBACK;
    const number = this.#addresses.size + 1;
    return getOrMake(this.#addresses, hostName, () => `10.0.${number >> 8}.${number & 255}`);
  }
}
