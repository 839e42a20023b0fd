// Notices that a client's cluster is split by a restore (../protocol/split.ts), and warns once. It has no say in which
// side the client uses: home.ts decides that, so that a copy for testing never captures the clients of a live cluster.

import { silentLogger } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import { isRestoreOf } from "../protocol/instance.js";
import { describeSplit, SPLIT_ADVICE, type Sighting } from "../protocol/split.js";
import type { Sample } from "../protocol/status.js";
import type { Home } from "./home.js";
import type { Link, LinkOptions } from "./link.js";

const sightingOf = ({ address, instanceId = null }: Link): Sighting => ({ address: addressText(address), instanceId });

/** The credentials of the clients and nodes that have warned. All connections of one client share its keyring. */
const warned = new WeakSet<object>();

/**
 * Gives a client's first warning of a split, although each group of a sharded store may be split. The warning goes to
 * the logger if there is one, and otherwise to the process.
 */
export function warnOfSplit(options: LinkOptions, message: string): void {
  const { logger = silentLogger, runtime, keyring = options } = options;
  if (warned.has(keyring)) return;
  warned.add(keyring);
  if (logger === silentLogger) {
    runtime.warn?.(message);
  } else {
    logger.warn({}, message);
  }
}

/**
 * Returns both sides if a member has given no status because a restored node runs at its address. Here an address that
 * is not trusted counts too. If it only meant another machine to this client, the member would have answered through
 * its peers.
 */
export function splitAmong(samples: readonly Sample[], links: readonly Link[]): Sighting[] {
  const connected = links.filter(({ isReady, instanceId }) => isReady && instanceId !== undefined);
  const answered = samples.filter(({ status }) => status !== null);
  const silent = samples.filter(({ status }) => status === null);
  const own = connected.filter((link) => link.isUsable && answered.some(({ id }) => id === link.nodeId));
  const restored = connected
    .filter(({ address: { host, port } }) => silent.some(({ address }) => address === `${host}:${port}`))
    .filter((link) => own.some((old) => isRestoreOf(link, old)));
  return restored.length === 0 ? [] : [...own, ...restored].map(sightingOf);
}

export class SplitWarning {
  /** The nodes of both sides that the client is connected to. It is empty unless they prove a split. */
  sightings: readonly Sighting[] = [];
  /** Whether the client has connections to both sides, but the old side has not answered since the restore. */
  isUnconfirmed = false;
  #hasWarned = false;
  readonly #warn: (message: string) => void;

  constructor(warn: (message: string) => void) {
    this.#warn = warn;
  }

  /** Call it after `home` has reviewed these links. A fallback counts, because it leads to a trusted address. */
  review(links: readonly Link[], fallbacks: readonly Link[], home: Home): void {
    const connected = links
      .filter((link) => link.isTrusted || fallbacks.includes(link))
      .filter((link) => link.isReady && link.instanceId !== undefined);
    const own = connected.filter(({ objection }) => objection === null);
    // The machine of a removed member may serve a copy by now. But an old node counts at any address, because a move to
    // the restored cluster retires the old addresses too.
    const pairs = connected
      .filter(({ isRetired }) => !isRetired)
      .flatMap((restored) => connected.flatMap((old) => (isRestoreOf(restored, old) ? { restored, old } : [])));
    const related = pairs.filter(({ restored, old }) => own.includes(restored) || own.includes(old));

    // A connection to a machine that has lost its power looks ready for some seconds, also after an ordinary restore.
    const confirmed = related.filter(({ restored, old }) => old.heardAtMs >= restored.reachedAtMs);
    this.isUnconfirmed = related.length > 0 && confirmed.length === 0;
    this.sightings = [...new Set(confirmed.flatMap(({ restored, old }) => [restored, old]))].map(sightingOf);
    if (this.#hasWarned || !home.isKnown) return;

    // A command may finish before it has connected to the other side, so the word of its own side counts too.
    const reported = own.flatMap(({ list }) => list?.cluster?.split ?? []);
    const all = [...this.sightings, ...reported];
    if (all.length === 0) return;

    this.#hasWarned = true;
    const used = own.map(({ address }) => addressText(address)).join(",");
    this.#warn(`${describeSplit(all)}. This client uses the side of ${used}. What to do: ${SPLIT_ADVICE}`);
  }
}
