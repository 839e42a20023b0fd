// The busy keys of one Clerk (read-forwarding.ts). A key is *busy* from when a call on it has to wait until all its
// callers have their results. Its `BusyKey` queues those calls, so that the callers get their results in order.
//
// A range delete whose result has to wait makes its prefix busy in the same way, so that the results of later writes
// under that prefix wait too. A prefix uses a `BusyKey` only as such a queue: it holds only calls that have ended.

import { getOrMake, KeyMap } from "../../../runtime/index.js";
import type { Call } from "../../../service/internal.js";
import { BusyKey } from "./busy-key.js";
import type { Host } from "./step.js";

export class BusyKeys {
  readonly #keys = new KeyMap<BusyKey>();
  readonly #prefixes = new KeyMap<BusyKey>();
  readonly #keyHost: Host;
  readonly #prefixHost: Host;

  constructor(host: Omit<Host, "onIdle">) {
    this.#keyHost = { ...host, onIdle: (key) => void this.#keys.delete(key) };
    this.#prefixHost = {
      ...host,
      // A new `BusyKey` adopts the pending commands on its key. A prefix must not adopt those of a key of the same
      // name.
      control: { ...host.control, commandsOn: () => [] },
      onIdle: (prefix) => void this.#prefixes.delete(prefix),
    };
  }

  /** Whether any key is busy. It guards the lookups by key, `get` and `namedBy`, which never return a prefix. */
  get hasAny(): boolean {
    return this.#keys.size > 0;
  }

  get(key: string): BusyKey | undefined {
    return this.#keys.get(key);
  }

  makeKeyBusy(key: string): BusyKey {
    return getOrMake(this.#keys, key, () => new BusyKey(this.#keyHost, key));
  }

  makePrefixBusy(prefix: string): BusyKey {
    return getOrMake(this.#prefixes, prefix, () => new BusyKey(this.#prefixHost, prefix));
  }

  /** Returns the busy keys among those that a call names. */
  namedBy({ key, span }: Call): BusyKey[] {
    if (span !== undefined) {
      // A set, because a span may name a key twice.
      const busyKeys = new Set<BusyKey>();
      for (const each of span.keys) {
        const busyKey = this.#keys.get(each);
        if (busyKey !== undefined) busyKeys.add(busyKey);
      }
      return [...busyKeys];
    }

    const busyKey = key === undefined ? undefined : this.#keys.get(key);
    return busyKey === undefined ? [] : [busyKey];
  }

  /**
   * Returns the queues in which a command must wait for an earlier call, although it does not name their keys. They are
   * the busy keys and prefixes that lie under a prefix of the command, and the busy prefixes that the command lies
   * under.
   */
  overlappingBefore(command: Call): BusyKey[] {
    const ownPrefixes = command.span?.prefixes ?? [];
    if (ownPrefixes.length === 0 && this.#prefixes.size === 0) return [];

    const ownNames = [...keysOf(command), ...ownPrefixes];
    const isUnderCommand = (name: string): boolean => ownPrefixes.some((prefix) => name.startsWith(prefix));
    const isAboveCommand = (prefix: string): boolean => ownNames.some((name) => name.startsWith(prefix));

    const keys = ownPrefixes.length === 0 ? [] : [...this.#keys].filter(([key]) => isUnderCommand(key));
    const prefixes = [...this.#prefixes].filter(([prefix]) => isUnderCommand(prefix) || isAboveCommand(prefix));
    const overlapping = [...keys, ...prefixes].map(([, busy]) => busy);
    return overlapping.filter((busy) => busy.hasCallBefore(command));
  }
}

/** A call names one `key`, or has a `span` of several keys and prefixes, or has neither. */
export function keysOf({ key, span }: Call): readonly string[] {
  if (span !== undefined) return span.keys;
  return key === undefined ? [] : [key];
}
