// Chooses the DNS cache (name-cache.ts) for an outgoing connection. Real sockets share one cache per process, on top of
// `dns.lookup`. A simulated network has its own resolver, and so its own cache.

import { getOrMake, Internal, isIP, monotonicMs, processWide, type Resolver } from "../../runtime/index.js";
import { NameCache } from "./name-cache.js";
import type { Endpoint } from "../settings.js";
import { nodeSockets } from "../sockets.js";

const DEFAULT_POOL_SIZE = 4;

/** Resolves a name as `net.connect` does, so that /etc/hosts and search domains apply. */
function lookup(name: string): Promise<string[]> {
  return new Promise((resolve, reject) => {
    const dns = process.getBuiltinModule("node:dns");
    const hints = process.platform === "win32" ? 0 : dns.ADDRCONFIG;
    dns.lookup(name, { all: true, hints }, (error, found) => {
      if (error) {
        reject(error);
      } else {
        // A program may have replaced `dns.lookup` with a function that ignores `all`.
        resolve(Array.isArray(found) ? found.map(({ address }) => address) : [found]);
      }
    });
  });
}

function systemNames(): NameCache {
  return processWide("nameCache", () => {
    // libuv gives lookups half of its thread pool.
    const poolSize = Math.max(1, Number(process.env["UV_THREADPOOL_SIZE"]) || DEFAULT_POOL_SIZE);
    return new NameCache({ threads: Math.ceil(poolSize / 2), now: monotonicMs, lookup });
  });
}

/** Whether a DNS lookup is in flight, which keeps the process alive. */
export function isLookingUp(): boolean {
  return systemNames().isLookingUp;
}

const simulatedNames = new WeakMap<Resolver, NameCache>();

/**
 * Returns the cache that resolves `host`. Returns undefined for an IP address, and for a user's sockets, which get the
 * name.
 */
export function nameCacheFor({ sockets, keyring }: Endpoint, host: string): NameCache | undefined {
  if (isIP(host) !== 0) return undefined;
  if (sockets === nodeSockets || keyring.tls !== undefined) return systemNames();
  const resolver = sockets[Internal.resolver];
  return resolver && getOrMake(simulatedNames, resolver, () => new NameCache(resolver));
}
