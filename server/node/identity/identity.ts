// The file node.json identifies a data directory: its cluster, node id and engine, the founders, and a random id, the
// incarnation. It also records the incarnations of the peers, the newest log file of each group, and where that file
// ended at the last clean stop. With these a node detects that it was started on the wrong directory, that log files
// are missing or cut short, or that a peer has lost its data. See ../joining/admission-filter.ts. The file also holds
// the membership state (../joining/README.md), and the peers' etcd URLs (../ports/etcd-members.ts).
//
// A node that starts with `replaceLostData` and finds damaged files replaces its data in three steps, which
// ../files/repair.ts explains:
//
// 1. `noteDamage` gives up the files and takes a new incarnation, but only in memory. The content is now "tentative".
// 2. `beginRepair` persists the new incarnation, once a majority that still has its data has answered.
// 3. `advance` moves the damaged files aside, once the cluster has accepted the new incarnation.
//
// If a group's log is missing altogether, there are no files to give up, and `replaceLost` does it in one step.

import { randomBytes, type Disk, type Runtime } from "../../../runtime/index.js";
import { newestClusterVersion, followsOldRule } from "../../../service/internal.js";
import { joinPath, type ClosedEnd, type LogWitness } from "../../../storage/index.js";
import { ANY_INSTANCE } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import type { CredentialKind } from "../../config/credential-kinds.js";
import type { KnownPeer } from "../../protocol/admin.js";
import {
  firstState,
  nextState,
  takesPart,
  withState,
  type MemberEvent,
  type MemberState,
} from "../joining/member-state.js";
import { newClusterIdentity } from "../../protocol/instance.js";
import { keepIdentity, moveIdentityAside, moveLogsAside } from "./damage.js";
import { check, checkFounders, decode, encode, FILE, groupsWithLogs, holdsData, holdsLog } from "./identity-file.js";
import {
  isSameButForEnds,
  lostIdentityError,
  makeDirectory,
  findNewestLogs,
  readText,
  witnessIn,
  write,
} from "./identity-file.js";
import type { Content, EtcdUrls, StoredContent, Successor } from "./identity-file.js";

export { WrongDirectoryError } from "./identity-file.js";

const INCARNATION_BYTES = 12;

/** The cluster metadata that a node persists when it becomes a member. */
interface Learned {
  readonly instanceId?: string | null;
  readonly clusterIdentity?: string | null | undefined;
  readonly clusterVersion?: number;
}

/** The identity of a data directory, stored in its file node.json. A node without persistence keeps it in memory. */
export class Identity {
  readonly directory: string;
  /**
   * Whether the node has a data directory. Without one it gets a new incarnation at each start, and peers do not check
   * it.
   */
  readonly isPersistent: boolean;
  /** Called after node.json has changed. */
  onChange: () => void = () => {};
  /**
   * @internal The founders whose answer this empty node needs before a cluster can begin; see
   * ../joining/seek-admission.ts.
   */
  awaitedFounders: readonly number[] = [];

  readonly #disk: Disk;
  readonly #config: ResolvedNode;
  #content: Content;
  #state: MemberState;

  /** The newest log file of each group, including those that node.json does not record yet. */
  #newestLogs: Record<string, number> = {};
  /** The salt in the header of each group's newest log file. */
  readonly #salts: Record<string, number> = {};
  /** Where each group's newest log file ended at the last clean stop, if it existed then. */
  readonly #ends: Record<string, ClosedEnd>;
  /** The queued write of `#recordLogs`, or null if none is waiting to start. */
  #pendingRecord: Promise<void> | null = null;
  /** Serializes the changes, so that each builds on what the previous one made durable. */
  #lastChange: Promise<unknown> = Promise.resolve();
  /** The text of node.json as this node has last read or written it, or null if it has done neither. */
  #expectedText: string | null = null;
  /** Describes what is wrong with node.json itself. It is null if nothing is, or once the file has been moved aside. */
  #identityFileDamage: string | null = null;
  /** Whether the content is only in memory. A damaged node changes nothing on disk until its cluster can replace it. */
  #isTentative = false;
  /** Whether this start has created the directory, without `maxClusterVersion` holding it for an older release. */
  #isNew = false;
  #onRepaired: () => void = () => {};
  /**
   * Resolves once the cluster has accepted the new incarnation of a damaged node, and the old files are moved aside.
   */
  readonly repaired = new Promise<void>((resolve) => (this.#onRepaired = resolve));
  /** A count of the damage that was found: in the groups' files at the start, and in node.json at any time. */
  damageFound = 0;

  private constructor(directory: string, disk: Disk, config: ResolvedNode, content: Content) {
    this.directory = directory;
    this.isPersistent = config.enableDataPersistence;
    this.#config = config;
    this.#disk = disk;
    this.#content = content;
    this.#ends = { ...content.ends };
    this.#state = this.#firstState();
  }

  #firstState(): MemberState {
    const { join: wantsToJoin } = this.#config;
    const replaceLostData = this.#config.replaceLostData || this.isDamaged;
    return firstState(this.#content, { join: wantsToJoin, replaceLostData, isSoleFounder: this.founders.length === 1 });
  }

  /**
   * Reads node.json, or creates it at the first start. It must match the configuration, because data of another cluster
   * or node would be misinterpreted.
   * @throws WrongDirectoryError; ConfigError if the path is not a writable directory; DiskFullError
   */
  static async open(config: ResolvedNode, runtime: Runtime, disk: Disk): Promise<Identity> {
    const { dataDir, myid, nodes, enableDataPersistence: isPersistent } = config;
    const directory = joinPath(dataDir, `node-${myid}`);
    const ids = nodes.map(({ id }) => id);
    const incarnation = randomIncarnation(runtime);
    const text = isPersistent ? await readText(directory, disk) : null;
    const found = text === null ? null : decode(text);

    // The usual case: node.json exists and is intact.
    if (found !== null) {
      check(directory, found, config);
      const role = roleOfNodesSetting(found, config);
      if (role === "must-match") checkFounders(directory, found, ids);
      const hasNewFounders = role === "sets-founders" && String(found.nodes) !== String(ids);

      // Restrict the permissions, because earlier versions left the directory readable by other users.
      await makeDirectory(directory, disk);

      // A file from an earlier version may lack these fields. A node that has data was admitted before.
      const admitted = found.admitted ?? (await holdsData(directory, disk));
      const groups = found.groups ?? (await findNewestLogs(directory, disk));
      const completed: Content = { incarnation, peers: {}, ...found, admitted, groups };
      const identity = new Identity(directory, disk, config, hasNewFounders ? withFounders(completed, ids) : completed);
      identity.#expectedText = text;
      identity.damageFound = found.damaged?.length ?? 0;

      // Record in node.json which logs exist before opening them, so that the next start notices if a corrupt one was
      // removed.
      if (hasNewFounders || found.incarnation === undefined || found.groups === undefined) {
        await identity.#update(identity.#content);
      }
      return identity;
    }

    // Otherwise this is the first start, or node.json is damaged or lost. The latter needs `replaceLostData`.
    const logs = isPersistent ? await groupsWithLogs(directory, disk) : [];
    const isFirstStart = text === null && logs.length === 0;
    const problem = text === null ? "is missing, but the directory holds data" : "is damaged";
    const damage = isFirstStart ? null : `${joinPath(directory, FILE)} ${problem}`;
    if (damage !== null && !config.replaceLostData) throw lostIdentityError(directory, damage, ids.length === 1);

    // Create a new identity. A single node is admitted at once, because it has no peer to ask. So is a node without
    // persistence, which has nothing to lose.
    const admitted = ids.length === 1 || !isPersistent;
    const newest = newestClusterVersion(runtime);
    const clusterVersion = Math.min(config.maxClusterVersion ?? newest, newest);
    // A sole founder draws the cluster's random identity now, and not later through the log
    // (../membership/cluster-identity.ts), because it serves at once. It may be a wiped node of an older cluster, whose
    // clients still call this address. They compare the identity in the handshake, and so notice that this is another
    // cluster.
    const drawsClusterIdentity = admitted && isPersistent && !config.replaceLostData;
    const isNew = isFirstStart && clusterVersion === newest;
    const content: Content = {
      format: 1,
      clusterId: config.clusterId,
      myid,
      nodes: ids,
      engine: config.engine,
      incarnation,
      admitted,
      peers: {},
      groups: {},
      ...(!admitted && { blank: true }),
      // Without node.json, nothing says whose the logs are.
      ...(damage !== null && { damaged: logs }),
      ...(drawsClusterIdentity && { clusterIdentity: newClusterIdentity(runtime, isNew) }),
      clusterVersion,
    };

    if (isPersistent) await makeDirectory(directory, disk);
    const identity = new Identity(directory, disk, config, content);
    identity.#identityFileDamage = damage;
    identity.#isTentative = !isFirstStart;
    identity.#isNew = isNew;
    identity.damageFound = isFirstStart ? 0 : 1;
    await identity.#update(content);
    return identity;
  }

  get incarnation(): string {
    return this.#content.incarnation;
  }

  /** The id that a restore from a backup gave the cluster, or null if the cluster was never restored. */
  get instanceId(): string | null {
    return this.#content.instanceId ?? null;
  }

  /** The identity of the cluster, or null if this node knows none. */
  get clusterIdentity(): string | null {
    return this.#content.clusterIdentity ?? null;
  }

  /** @internal Whether this node has begun its cluster since its start, and expects no older release in it. */
  get hasFoundedCluster(): boolean {
    return this.#isNew && this.#state.name === "founder";
  }

  /** The addresses that a restore gave the founders. */
  get restoredNodes(): { readonly id: number; readonly address: string }[] {
    return Object.entries(this.#content.addresses ?? {}).map(([id, address]) => ({ id: Number(id), address }));
  }

  /** The instance id that this node names in handshakes. A new, empty node matches any instance. */
  get announcedInstance(): string | null {
    return this.#content.blank === true && !takesPart(this.#state) ? ANY_INSTANCE : this.instanceId;
  }

  /** The incarnation by which member lists name this node. It is "" if the node has no data directory. */
  get memberIncarnation(): string {
    return this.isPersistent ? this.incarnation : "";
  }

  /** Whether this node has begun its cluster alone, and the members have never changed. */
  get isAlone(): boolean {
    // `firstGroups` is null until `seal` sets it, which happens before the first change of members.
    return this.founders.length === 1 && this.#state.name === "founder" && this.#state.firstGroups === null;
  }

  /** The ids of the nodes that began the cluster. A later change of the members does not affect them. */
  get founders(): readonly number[] {
    return this.#content.nodes;
  }

  get clusterVersion(): number {
    return this.#content.clusterVersion ?? 1;
  }

  get state(): MemberState {
    return this.#state;
  }

  /**
   * Persists the state that follows from `event`, and then enters it. So a refusal of this node survives a restart,
   * even if the peer that refused it is down.
   * @throws DiskFullError, which can be retried; DiskFailedError. Nothing has changed then.
   */
  advance(event: MemberEvent, { instanceId, clusterIdentity, clusterVersion }: Learned = {}): Promise<void> {
    return this.#enqueue(async () => {
      const next = nextState(this.#state, event);
      if (next === null) return;

      // If the event admits a damaged node, the cluster has accepted its new incarnation, and the old files can go.
      const completesRepair = this.isDamaged && takesPart(next);
      if (completesRepair) await this.#moveAside();

      const { damaged: _, ...withoutDamage } = this.#content;
      const content: Content = {
        ...withState(completesRepair ? withoutDamage : this.#content, next),
        ...(instanceId && { format: 2, instanceId }),
        ...(clusterIdentity && { clusterIdentity }),
        ...(clusterVersion !== undefined && { clusterVersion }),
      };
      await this.#update(content, event);
      if (completesRepair) this.#onRepaired();
    });
  }

  /**
   * Enters the state that follows from `event` at once. Nothing is persisted, so it suits only events that the node
   * would detect again after a restart.
   */
  observe(event: MemberEvent): void {
    this.#state = nextState(this.#state, event) ?? this.#state;
  }

  /**
   * Seals this founder: it promises to start no further group with the founders as members. The leader asks for that
   * before the first change of members; see ../membership/group-starts.ts. The first call persists the groups that are
   * exempt: those that are `running`, and those that have had a log here. Resolves to these groups, or to null if the
   * node is not a founder.
   * @throws as `advance`
   */
  async seal(running: readonly string[]): Promise<readonly string[] | null> {
    const groups = [...new Set([...running, ...Object.keys(this.#content.groups ?? {})])];
    if (this.#state.firstGroups === null) await this.advance({ type: "sealed", groups });
    return this.#state.name === "founder" ? this.#state.firstGroups : null;
  }

  /** Persists the identity that the cluster has committed. @throws as `advance` */
  recordCluster(clusterIdentity: string): Promise<void> {
    return this.#enqueue(() => this.#update({ ...this.#content, clusterIdentity }));
  }

  /** Persists that the cluster has reached a version. @throws as `advance` */
  recordVersion(clusterVersion: number): Promise<void> {
    return this.#enqueue(() => this.#update({ ...this.#content, clusterVersion }));
  }

  /** @internal See `Content.successor`. */
  get successor(): Successor | undefined {
    const { successor: address, successorFloor: floor = 0 } = this.#content;
    return address === undefined ? undefined : { address, floor };
  }

  /** @internal @throws as `advance` */
  recordSuccessor(found: Successor | undefined): Promise<void> {
    const fields = { successor: found?.address, successorFloor: found?.floor };
    return this.#enqueue(() => this.#update({ ...this.#content, ...fields }));
  }

  /** @internal See `Content.outlivedFloor`. */
  get outlivedFloor(): number {
    return this.#content.outlivedFloor ?? 0;
  }

  /** @internal @throws as `advance` */
  recordOutlived(outlivedFloor: number): Promise<void> {
    return this.#enqueue(() => this.#update({ ...this.#content, outlivedFloor }));
  }

  /** @internal See `Content.credentials`. */
  get credentials(): readonly CredentialKind[] {
    return this.#content.credentials ?? [];
  }

  /** @internal What node.json holds, also if the file has been deleted since. */
  get content(): Content {
    return this.#content;
  }

  /** @internal Whether the node was restored with restricted users, and has not opened its ports since. */
  get awaitsCredentials(): boolean {
    return this.#content.hasRestrictedUsers === true && this.#content.credentials === undefined;
  }

  /** @internal @throws as `advance` */
  recordCredentials(credentials: readonly CredentialKind[]): Promise<void> {
    return this.#enqueue(() => this.#update({ ...this.#content, credentials }));
  }

  /** @internal */
  get etcdUrls(): EtcdUrls | undefined {
    return this.#content.etcdUrls;
  }

  /** @internal @throws as `advance` */
  recordEtcdUrls(etcdUrls: EtcdUrls): Promise<void> {
    return this.#enqueue(() => this.#update({ ...this.#content, etcdUrls }));
  }

  /**
   * Returns the witness of a group's log, with which the storage detects that its newest file is lost: what node.json
   * records about that file, and the callback `note`, which records a newer file.
   */
  witnessOf(group: string): LogWitness {
    const note = (newest: number, salt?: number): Promise<void> => {
      this.#newestLogs[group] = newest;
      // The storage always passes a salt, but `LogWitness` makes it optional. `undefined` would override the previous
      // file's salt in `#recordLogs`, and JSON would leave the entry out, so node.json holds only numbers.
      this.#salts[group] = salt as number;
      // A log that replaces a lost one reuses the numbers of its files, so the old end must not apply to it.
      delete this.#ends[group];
      return this.#recordLogs();
    };
    return { ...witnessIn(this.isPersistent ? this.#content : {}, group), note };
  }

  /** @internal Records where a group's log ends at a clean stop. @throws as `advance` */
  recordEnd(group: string, end: ClosedEnd): Promise<void> {
    this.#ends[group] = end;
    return this.#recordLogs();
  }

  /**
   * Persists what is known of the groups' logs. Many groups may start or stop at once, so updates during a write are
   * batched into the next one.
   */
  #recordLogs(): Promise<void> {
    this.#pendingRecord ??= this.#enqueue(() => {
      this.#pendingRecord = null;
      const { groups, salts } = this.#content;
      return this.#update({
        ...this.#content,
        groups: { ...groups, ...this.#newestLogs },
        salts: { ...salts, ...this.#salts },
        ends: { ...this.#ends },
      });
    });
    return this.#pendingRecord;
  }

  /**
   * Handles the setting `replaceLostData` at a start. If the whole log of one of these groups is missing, the node
   * takes a new incarnation and keeps its other data. It must then seek admission again, and the peers forget what it
   * had acknowledged.
   * @throws as `advance`
   */
  async replaceLost(groups: readonly string[], runtime: Runtime): Promise<void> {
    if (!this.isPersistent) return;
    const begun = groups.filter((group) => (this.#content.groups?.[group] ?? 0) > 0);
    const present = await Promise.all(begun.map((group) => holdsLog(joinPath(this.directory, group), this.#disk)));
    const lost = begun.filter((_, i) => !present[i]);
    if (lost.length === 0) return;

    // With `admitted: false` in node.json, `#firstState` returns a state in which the node does not vote.
    await this.#enqueue(() => {
      const kept = Object.entries(this.#content.groups ?? {}).filter(([group]) => !lost.includes(group));
      const incarnation = randomIncarnation(runtime);
      return this.#update({ ...this.#content, incarnation, admitted: false, groups: Object.fromEntries(kept) });
    });
    this.#state = this.#firstState();
  }

  /** Whether this node has started with damaged files, and its cluster has yet to replace it. */
  get isDamaged(): boolean {
    return this.#content.damaged !== undefined;
  }

  get damagedGroups(): readonly string[] {
    return this.#content.damaged ?? [];
  }

  /** Describes the damage that was known before any log was opened. */
  get damage(): string {
    return (
      this.#identityFileDamage ?? `an earlier start has found damage in the groups ${this.damagedGroups.join(", ")}`
    );
  }

  /** Gives up the files of a group, and with them the incarnation. Nothing changes on disk before `beginRepair`. */
  noteDamage(group: string, runtime: Runtime): Promise<void> {
    return this.#enqueue(async () => {
      const { [group]: _, ...groups } = this.#content.groups ?? {};
      const incarnation = this.isDamaged ? this.incarnation : randomIncarnation(runtime);
      const damaged = [...this.damagedGroups, group];
      this.#content = { ...this.#content, incarnation, admitted: false, groups, damaged };
      this.#state = this.#firstState();
      this.#isTentative = true;
      this.damageFound++;
      delete this.#newestLogs[group];
    });
  }

  /**
   * Like `noteDamage`, but for all groups, because the cluster knows a later incarnation of this node. For example, the
   * node has once rejoined with an empty directory, while its volume was not mounted
   * (../joining/outdated-directory.ts). Call it before any log is opened.
   */
  noteOutdated(runtime: Runtime): Promise<void> {
    return this.#enqueue(async () => {
      const damaged = await groupsWithLogs(this.directory, this.#disk);
      this.#content = {
        ...this.#content,
        incarnation: randomIncarnation(runtime),
        admitted: false,
        groups: {},
        damaged,
      };
      this.#state = this.#firstState();
      this.#isTentative = true;
    });
  }

  /**
   * Persists the new incarnation of a damaged node, before the node asks to be replaced. Until this call, the node can
   * still start with its old data if its files become readable again. So a temporary fault that hits most nodes' disks
   * at once destroys nothing.
   *
   * If node.json itself is damaged, nothing is written yet. That file stays until the cluster has replaced the node,
   * and a crash before then only leads to yet another incarnation.
   * @throws as `advance`
   */
  async beginRepair(): Promise<void> {
    if (this.#isTentative && this.#identityFileDamage === null) await this.#enqueue(() => this.#endTentative());
  }

  /** Writes the content that was only in memory so far. Later updates go to the disk again. */
  async #endTentative(): Promise<void> {
    await this.#writeFile(this.#content);
    this.#isTentative = false;
  }

  /**
   * Sets the damaged files aside. Each step can be repeated. Until the last one has finished, a restart finds the node
   * damaged.
   */
  async #moveAside(): Promise<void> {
    if (this.#identityFileDamage !== null) await moveIdentityAside(this.directory, this.#disk);
    this.#identityFileDamage = null;
    if (this.#isTentative) await this.#endTentative();
    await moveLogsAside(this.directory, this.damagedGroups, this.#disk);
  }

  /**
   * Reads node.json back, and resolves to whether it was damaged and is now replaced. It also adds the checksum to a
   * file that an earlier release has written.
   * @throws as `advance`
   */
  scrub(): Promise<boolean> {
    return this.#enqueue(async () => {
      const text = await readText(this.directory, this.#disk);
      if (text === encode(this.#content)) return false;

      // A difference in the ends of the logs alone is not damage. A starting node reads node.json before it holds the
      // locks on the logs. The previous process may still be stopping then, and write the ends after that read.
      const isDamaged = text !== this.#expectedText && !isSameButForEnds(text ?? "", this.#expectedText ?? "");
      if (isDamaged) this.damageFound++;
      // Keep a copy instead of renaming the file, so that no crash leaves the directory without a node.json.
      if (isDamaged && text) await keepIdentity(this.directory, text, this.#disk);
      await this.#writeFile(this.#content);
      return isDamaged;
    });
  }

  /** Returns the recorded incarnation (data directory id) of node `id`, or null if the two nodes have not met. */
  incarnationOf(id: number): string | null {
    return this.#content.peers[id]?.incarnation ?? null;
  }

  /**
   * Persists the incarnation of node `id`, unless one is already recorded. Returns the
   * resulting record.
   * @throws as `advance`
   */
  meet(id: number, incarnation: string): Promise<KnownPeer> {
    return this.#enqueue(async () => {
      const { peers } = this.#content;
      const known = peers[id];
      if (known !== undefined) return known;

      const met: KnownPeer = { incarnation, metFresh: !takesPart(this.#state) };
      await this.#update({ ...this.#content, peers: { ...peers, [id]: met } });
      return met;
    });
  }

  /** Waits for the changes in progress. */
  async close(): Promise<void> {
    await this.#lastChange;
  }

  /** Runs `act` after all earlier changes have finished. */
  #enqueue<T>(act: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(act);
    this.#lastChange = done.catch(() => {});
    return done;
  }

  /**
   * Replaces the content, and writes it to node.json unless it is tentative. The new content takes effect only after
   * the write, because a reply to a peer may depend on it.
   */
  async #update(content: Content, event?: MemberEvent): Promise<void> {
    if (this.isPersistent && !this.#isTentative) await this.#writeFile(content);
    this.#content = content;
    if (event !== undefined) this.observe(event);
    this.onChange();
  }

  async #writeFile(content: Content): Promise<void> {
    await write(this.directory, content, this.#disk);
    this.#expectedText = encode(content);
  }
}

/**
 * Returns what the setting `nodes` means for an existing directory:
 *
 * - "must-match": it must name the recorded founders.
 * - "sets-founders": it replaces the recorded founders, because nothing ties the directory to them yet.
 * - "contacts": it only says where to ask for the members, because they can change.
 */
function roleOfNodesSetting(found: StoredContent, config: ResolvedNode): "must-match" | "sets-founders" | "contacts" {
  const wasNeverAdmitted = found.blank === true && found.admitted === false;
  if (!wasNeverAdmitted) return followsOldRule(found.clusterVersion ?? 1, "fixedMembers") ? "must-match" : "contacts";

  if (config.join || config.replaceLostData) return "sets-founders";
  const hasMetPeers = Object.keys(found.peers ?? {}).length > 0;
  return hasMetPeers ? "must-match" : "sets-founders";
}

/** Returns `content` with other founders. A sole founder is admitted at once, unless a peer has refused it. */
function withFounders(content: Content, ids: readonly number[]): Content {
  const wasRefused = content.witness !== undefined;
  return { ...content, nodes: ids, admitted: ids.length === 1 && !wasRefused };
}

export function randomIncarnation(runtime: Runtime): string {
  return Buffer.from(randomBytes(runtime, INCARNATION_BYTES)).toString("hex");
}
