// Stops a node whose cluster has been restored from a backup while the node was off, as after a lost majority. Old
// nodes that boot again would otherwise elect a leader, and serve the old data beside the restored cluster.
//
// A successor is a later restore of this node's cluster that runs at a member's address, has proved the cluster's
// credentials, and has a leader. A copy for testing can look the same, and must never stop a live cluster. So a node
// gives way only if its side shows no sign of life:
//
// - Neither this node nor a peer that answers has known a leader since its process started.
// - None of them has outlived that restore, which means that it has seen the restore while its own side had a leader.
//   node.json records that, so a live cluster can restart beside a copy.
//
// Until it has looked, a node neither asks for votes nor grants them, because a leader would be such a sign. The
// refusal is recorded in node.json too, and so holds while the successor is down. A rehearsal that ran while the whole
// cluster was stopped meets all these conditions, so the operator can clear the refusal with `ignoreRestore`.

import { KvraftError, poll, shell } from "../../../runtime/index.js";
import { addressText } from "../../config/address-text.js";
import type { ElectionRole } from "./admission-filter.js";
import type { Successor } from "../identity/identity-file.js";
import type { Identity } from "../identity/identity.js";
import type { Peers } from "../peers/peers.js";
import { askContacts, type Report } from "./reports.js";
import { floorOf, isRestoreOf } from "../../protocol/instance.js";
import type { JoiningOptions, Persist } from "./joining-options.js";

/** How long after its start a node puts off elections for a member's address that is silent, as a dead machine's is. */
const SILENT_MS = 1000;
/** The same for an address that has accepted the connection. A process runs there, and may only be slow. */
const SLOW_MS = 5000;
/** How long a node that has found a successor looks for a sign of life among its peers. */
const SIGN_OF_LIFE_MS = 2000;
/** The polling interval while no leader has been known. */
const STARTING_MS = 100;
/** The interval between two probes of the members' addresses, and between two checks for an outlived restore. */
const CHECK_MS = 1000;

export class Succession {
  readonly #options: JoiningOptions;
  #hasKnownLeader = false;
  readonly #startedAtMs: number;
  /** The result of the last probe of the members' addresses. */
  #found: "not probed" | "successor" | "nothing" = "not probed";

  constructor(options: JoiningOptions) {
    this.#options = options;
    this.#startedAtMs = options.clock.now();
    const noteLeader = (): void => void (this.#hasKnownLeader ||= this.hasLeader);
    for (const log of options.cluster.logs) log.onStateChange(noteLeader);
    noteLeader();
  }

  /** Whether some group has had a leader since this process started. */
  get hasKnownLeader(): boolean {
    return this.#hasKnownLeader || this.hasLeader;
  }

  get hasLeader(): boolean {
    return this.#options.cluster.logs.some((log) => log.leaderHint() !== null);
  }

  /** Whether this node must take no part in elections yet, because a successor may run at a member's address. */
  holdsElections(role: ElectionRole): boolean {
    const { identity, peers, clock } = this.#options;
    if (!identity.isPersistent || this.hasKnownLeader) return false;
    if (this.#found === "successor") return true;
    if (this.#found === "not probed" && peers.refusing.length > 0) return true;
    const waitedMs = clock.now() - this.#startedAtMs;
    if (peers.untried.some((end) => end.wasAccepted)) return waitedMs < SLOW_MS;
    // A voter does not wait for a silent address, so that a cluster with a dead machine regains its majority at once.
    return role === "candidate" && peers.untried.length > 0 && waitedMs < SILENT_MS;
  }

  /** Runs until `signal` is aborted. @throws KvraftError (CLUSTER_RESTORED), the signal's reason */
  async watch(signal: AbortSignal, tryPersist: Persist): Promise<void> {
    const { identity, peers, clock } = this.#options;
    while (!this.hasKnownLeader) {
      const mayFindSuccessor = peers.refusing.length > 0;
      const successor = mayFindSuccessor ? await this.#findSuccessor(signal) : null;
      if (successor !== null) {
        const found = { address: addressText(successor.node), floor: floorOf(successor.instanceId) };
        // A full disk only keeps the refusal from outlasting this process.
        await tryPersist(() => identity.recordSuccessor(found));
        throw restoredError(identity, found);
      }
      await clock.sleep(mayFindSuccessor ? CHECK_MS : STARTING_MS, signal);
    }

    for (;;) {
      const floor = Math.max(0, ...peers.restores.map(({ instanceId }) => floorOf(instanceId)));
      if (floor > identity.outlivedFloor && this.hasLeader) await tryPersist(() => identity.recordOutlived(floor));
      await clock.sleep(CHECK_MS, signal);
    }
  }

  /** Probes the members' addresses that refuse this node. Resolves to the successor to give way to, or to null. */
  async #findSuccessor(signal: AbortSignal): Promise<Report | null> {
    const { identity, peers, clock } = this.#options;
    const successor = (await peers.probeRefusing(signal)).find((report) => isSuccessor(report, identity));
    if (successor !== undefined) {
      this.#found = "successor";
      const polling = { intervalMs: STARTING_MS, timeoutMs: SIGN_OF_LIFE_MS, signal };
      const isLive = await poll(clock, polling, () => this.#showsLife(floorOf(successor.instanceId)));
      if (!isLive) return successor;
    }
    this.#found = "nothing";
    return null;
  }

  /** Whether this node's side has served since the restore with this floor, as far as any of its nodes can tell. */
  async #showsLife(floor: number): Promise<boolean> {
    const reports = await ownSideOf(this.#options.identity, this.#options.peers);
    const isLive = ({ hasKnownLeader, outlivedFloor }: Report): boolean => hasKnownLeader || outlivedFloor >= floor;
    return this.hasKnownLeader || reports.some(isLive);
  }
}

/**
 * Refuses the start of a node that has given way to a successor, unless its own side has a leader without it. Then the
 * node was only cut off from a live cluster. `ignoredFloor` names one restore, so a setting that is left in place
 * excuses no later one.
 * @throws KvraftError (CLUSTER_RESTORED)
 */
export async function refuseIfSucceeded(identity: Identity, peers: Peers, ignoredFloor?: number): Promise<void> {
  const { successor } = identity;
  if (successor === undefined) return;
  if (successor.floor !== ignoredFloor) {
    const reports = await ownSideOf(identity, peers);
    if (!reports.some(({ hasLeader }) => hasLeader)) throw restoredError(identity, successor);
  }
  await identity.recordSuccessor(undefined);
}

function isSuccessor(report: Report, { clusterIdentity, instanceId, outlivedFloor }: Identity): boolean {
  const other = { identity: report.clusterIdentity, instanceId: report.instanceId };
  // A backup without an identity may be of any cluster with this name, so its restore stops no cluster that has one.
  const mayBeSameCluster = clusterIdentity === null || clusterIdentity === other.identity;
  const isLater = isRestoreOf(other, { identity: clusterIdentity, instanceId });
  return mayBeSameCluster && isLater && report.hasLeader && floorOf(report.instanceId) > outlivedFloor;
}

/** Resolves to the reports of the peers that belong to the same instance of the cluster as this node. */
async function ownSideOf({ instanceId }: Identity, peers: Peers): Promise<Report[]> {
  return (await askContacts(peers)).reports.filter((report) => report.instanceId === instanceId);
}

function restoredError({ directory }: Identity, { address, floor }: Successor): KvraftError {
  return new KvraftError(
    "CLUSTER_RESTORED",
    `${directory} is from before a restore of this cluster, which has answered at ${address}, so this node must not serve. ` +
      `Delete nothing: "${shell`kvraft backup old-side.backup --from-dir ${directory}`}" saves its data. ` +
      "To use this machine in the restored cluster, move the directory aside, and start the node with --join. " +
      `If that restore was only a rehearsal, stop it for good, and start this node with --ignore-restore ${floor}; ` +
      "if programs have used it, that loses their writes and lowers fencing tokens, and if it runs again, both sides serve. " +
      'See "Old nodes have returned" in docs/operate/recovery.md',
  );
}
