// The file node.json identifies a data directory: its cluster, node id and engine, the founders, and a random id, the
// incarnation. It also records the incarnations of the peers, the newest log file of each group, and where that file
// ended at the last clean stop. With these a node detects that it was started on the wrong directory, that log files
// are missing or cut short, or that a peer has lost its data. See admission.ts. The file also holds the membership
// state; see ../membership/README.md.

import { randomBytes, type Disk, type Runtime } from "../../runtime/index.js";
import { CLUSTER_VERSION, supports } from "../../service/internal.js";
import { joinPath, type ClosedEnd, type LogWitness } from "../../storage/index.js";
import { ANY_INSTANCE } from "../../transport/index.js";
import type { ResolvedNode } from "../config/config.js";
import { ConfigError } from "../config/error.js";
import type { KnownPeer } from "../protocol/admin.js";
import { firstState, nextState, takesPart, withState, type MemberEvent, type MemberState } from "./member-state.js";
import { newClusterIdentity } from "../protocol/instance.js";
import { keepIdentity, moveIdentityAside, moveLogsAside } from "./damage.js";
import { check, decode, encode, FILE, groupsWithLogs, holdsData, holdsLog } from "./identity-file.js";
import {
  isSameButForEnds,
  lostIdentityError,
  makeDirectory,
  oldestLogs,
  readText,
  witnessIn,
  write,
} from "./identity-file.js";
import type { Content } from "./identity-file.js";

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
  readonly #disk: Disk;
  readonly #config: ResolvedNode;
  #content: Content;
  #state: MemberState;
  /** Called after node.json has changed. */
  onChange: () => void = () => {};
  /** The newest log file of each group, including those that node.json does not record yet. */
  #newest: Record<string, number> = {};
  /** The salt in the header of each group's newest log file. */
  readonly #salts: Record<string, number> = {};
  /** Where each group's newest log file ended at the last clean stop, if it existed then. */
  readonly #ends: Record<string, ClosedEnd>;
  #pendingRecord: Promise<void> | null = null;
  /** Serializes the changes, so that each builds on what the previous one made durable. */
  #lastChange: Promise<unknown> = Promise.resolve();
  /** The text that node.json should have. */
  #text: string | null = null;
  /** Describes what is wrong with node.json itself. It is null if nothing is, or once the file has been moved aside. */
  #ownDamage: string | null = null;
  /** Whether the content is only in memory. A damaged node changes nothing on disk until its cluster can replace it. */
  #isTentative = false;
  #onRepaired: () => void = () => {};
  /**
   * Resolves once the cluster has accepted the new incarnation of a damaged node, and the old files are moved aside.
   */
  readonly repaired = new Promise<void>((resolve) => (this.#onRepaired = resolve));
  /** How often damage was found at the start, or later in node.json. */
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
    const { dataDir, myid, clusterId, nodes, engine, enableDataPersistence: isPersistent } = config;
    const directory = joinPath(dataDir, `node-${myid}`);
    const ids = nodes.map(({ id }) => id);
    const incarnation = randomIncarnation(runtime);
    const text = isPersistent ? await readText(directory, disk) : null;
    const found = text === null ? null : decode(text);
    if (found !== null) {
      // A directory is blank until its node is first admitted. If it belongs to no cluster yet (`isFree`), it takes the
      // configured `nodes` as its founders. In a cluster whose members can change, that setting only says where to ask
      // for the members, so it may differ from the founders.
      const isBlank = found.blank === true && found.admitted === false;
      const isFree = isBlank && (config.join || config.replaceLostData || Object.keys(found.peers ?? {}).length === 0);
      const mayDiffer = isFree || (!isBlank && supports(found.clusterVersion ?? 1, "memberChanges"));
      check(directory, found, { clusterId, myid, nodes: mayDiffer ? found.nodes : ids, engine });
      const isRelisted = isFree && String(found.nodes) !== String(ids);
      // Restrict the permissions, because earlier versions left the directory readable by other users.
      await makeDirectory(directory, disk);
      // A file from an earlier version may lack these fields. A node that has data was admitted before.
      const admitted = found.admitted ?? (await holdsData(directory, disk));
      const groups = found.groups ?? (await oldestLogs(directory, disk));
      const identity = new Identity(directory, disk, config, {
        incarnation,
        peers: {},
        ...found,
        admitted,
        groups,
        ...(isRelisted && { nodes: ids, admitted: ids.length === 1 && found.witness === undefined }),
      });
      identity.#text = text;
      identity.damageFound = found.damaged?.length ?? 0;
      // Record in node.json which logs exist before opening them, so that the next start notices if a corrupt one was
      // removed.
      if (isRelisted || found.incarnation === undefined || found.groups === undefined) {
        await identity.#save(identity.#content);
      }
      return identity;
    }
    const logs = isPersistent ? await groupsWithLogs(directory, disk) : [];
    const problem = text === null ? "is missing, but the directory holds data" : "is damaged";
    const damage = text === null && logs.length === 0 ? null : `${joinPath(directory, FILE)} ${problem}`;
    if (damage !== null && !config.replaceLostData) throw lostIdentityError(directory, damage, ids.length === 1);
    // A single node has no peer to ask, and a node without persistence has nothing to lose.
    const admitted = ids.length === 1 || !isPersistent;
    const clusterVersion = Math.min(config.maxClusterVersion ?? CLUSTER_VERSION, CLUSTER_VERSION);
    // A sole founder serves at once. It may have lost its disk, and the clients of its former cluster must see that
    // from the start. So it draws the cluster's random identity now.
    const isNamed = admitted && isPersistent && !config.replaceLostData && supports(clusterVersion, "clusterIdentity");
    const content: Content = {
      format: 1,
      clusterId,
      myid,
      nodes: ids,
      engine,
      incarnation,
      admitted,
      peers: {},
      groups: {},
      ...(!admitted && { blank: true }),
      // Without node.json, nothing says whose the logs are.
      ...(damage !== null && { damaged: logs }),
      ...(isNamed && { clusterIdentity: newClusterIdentity(runtime) }),
      clusterVersion,
    };
    if (isPersistent) await makeDirectory(directory, disk);
    const identity = new Identity(directory, disk, config, content);
    identity.#ownDamage = damage;
    identity.#isTentative = damage !== null;
    identity.damageFound = damage === null ? 0 : 1;
    await identity.#save(content);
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

  /** The addresses that a restore gave the founders. */
  get restoredNodes(): { readonly id: number; readonly address: string }[] {
    return Object.entries(this.#content.addresses ?? {}).map(([id, address]) => ({ id: Number(id), address }));
  }

  /** The instance id that this node names in handshakes. A new, empty node matches any instance. */
  get announcedInstance(): string | null {
    return this.#content.blank === true && !takesPart(this.#state) ? ANY_INSTANCE : this.instanceId;
  }

  /** The incarnation by which member lists name this node. Without a data directory it has no lasting one. */
  get memberIncarnation(): string {
    return this.isPersistent ? this.incarnation : "";
  }

  /** Whether this node has begun its cluster alone, and the members have never changed. */
  get isAlone(): boolean {
    return this.founders.length === 1 && this.#state.name === "founder" && this.#state.firstGroups === null;
  }

  /** The ids of the bootstrapped member list. They keep their meaning when `nodes` changes. */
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
    return this.#change(async () => {
      const next = nextState(this.#state, event);
      if (next === null) return;
      const isRepaired = this.isDamaged && takesPart(next);
      if (isRepaired) await this.#moveAside();
      const { damaged: _, ...repaired } = this.#content;
      const content: Content = {
        ...withState(isRepaired ? repaired : this.#content, next),
        ...(instanceId && { format: 2, instanceId }),
        ...(clusterIdentity && { clusterIdentity }),
        ...(clusterVersion !== undefined && { clusterVersion }),
      };
      await this.#save(content, event);
      if (isRepaired) this.#onRepaired();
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
   * Persists, once, which groups this founder has or has had, and returns them; see ../membership/group-starts.ts.
   * Resolves to null if the node is not one of the cluster's first members.
   * @throws as `advance`
   */
  async seal(running: readonly string[]): Promise<readonly string[] | null> {
    const groups = [...new Set([...running, ...Object.keys(this.#content.groups ?? {})])];
    if (this.#state.firstGroups === null) await this.advance({ type: "sealed", groups });
    return this.#state.name === "founder" ? this.#state.firstGroups : null;
  }

  /** Persists the identity that the cluster has committed. @throws as `advance` */
  recordCluster(clusterIdentity: string): Promise<void> {
    return this.#change(() => this.#save({ ...this.#content, clusterIdentity }));
  }

  /** Persists that the cluster has reached a version. @throws as `advance` */
  recordVersion(clusterVersion: number): Promise<void> {
    return this.#change(() => this.#save({ ...this.#content, clusterVersion }));
  }

  /**
   * Returns the callback with which a group's storage records its newest log file, so that the loss of that file is
   * detected.
   */
  witnessOf(group: string): LogWitness {
    const note = (newest: number, salt?: number): Promise<void> => {
      this.#newest[group] = newest;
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
    this.#pendingRecord ??= this.#change(() => {
      this.#pendingRecord = null;
      const { groups, salts } = this.#content;
      return this.#save({
        ...this.#content,
        groups: { ...groups, ...this.#newest },
        salts: { ...salts, ...this.#salts },
        ends: { ...this.#ends },
      });
    });
    return this.#pendingRecord;
  }

  /**
   * Handles `replaceLostData`. If the whole log of one of these groups is missing, the node takes a new incarnation and
   * keeps its other data. It must then seek admission again, and the peers forget what it had acknowledged. At cluster
   * version 1, it returns an error if nothing is missing: the option is then meant for one start, and if left on it
   * could one day replace data that are only temporarily unavailable.
   * @throws as `advance`
   */
  async replaceLost(groups: readonly string[], runtime: Runtime): Promise<ConfigError | null> {
    if (!this.isPersistent) return null;
    const begun = groups.filter((group) => (this.#content.groups?.[group] ?? 0) > 0);
    const present = await Promise.all(begun.map((group) => holdsLog(joinPath(this.directory, group), this.#disk)));
    const lost = begun.filter((_, i) => !present[i]);
    if (lost.length === 0) {
      // A node that may not vote yet still lacks all of the cluster's data, so `replaceLostData` is not a mistake.
      if (!takesPart(this.#state) || supports(this.clusterVersion, "memberChanges")) return null;
      const what = `nothing is missing in ${this.directory}; start this node without this setting`;
      return new ConfigError("replaceLostData", `replaceLostData: ${what}`);
    }
    await this.#change(() => {
      const kept = Object.entries(this.#content.groups ?? {}).filter(([group]) => !lost.includes(group));
      const incarnation = randomIncarnation(runtime);
      return this.#save({ ...this.#content, incarnation, admitted: false, groups: Object.fromEntries(kept) });
    });
    this.#state = this.#firstState();
    return null;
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
    return this.#ownDamage ?? `an earlier start has found damage in the groups ${this.damagedGroups.join(", ")}`;
  }

  /** Gives up the files of a group, and with them the incarnation. Nothing changes on disk before `beginRepair`. */
  noteDamage(group: string, runtime: Runtime): Promise<void> {
    return this.#change(async () => {
      const { [group]: _, ...groups } = this.#content.groups ?? {};
      const incarnation = this.isDamaged ? this.incarnation : randomIncarnation(runtime);
      const damaged = [...this.damagedGroups, group];
      this.#content = { ...this.#content, incarnation, admitted: false, groups, damaged };
      this.#state = this.#firstState();
      this.#isTentative = true;
      this.damageFound++;
      delete this.#newest[group];
    });
  }

  /**
   * Like `noteDamage`, but for all groups, because the cluster has replaced this data directory with another. Call it
   * before any log is opened.
   */
  noteOutdated(runtime: Runtime): Promise<void> {
    return this.#change(async () => {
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
   * Persists the new incarnation of a damaged node, before the node asks to be replaced. Until then, a node whose files
   * become readable again starts as it was, so a passing fault of most disks does no harm. A damaged node.json stays
   * until the cluster has replaced the node, and a crash before that only leads to yet another incarnation.
   * @throws as `advance`
   */
  async beginRepair(): Promise<void> {
    if (this.#isTentative && this.#ownDamage === null) await this.#change(() => this.#persist());
  }

  async #persist(): Promise<void> {
    await this.#write(this.#content);
    this.#isTentative = false;
  }

  /**
   * Sets the damaged files aside. Each step can be repeated. Until the last one has finished, a restart finds the node
   * damaged.
   */
  async #moveAside(): Promise<void> {
    if (this.#ownDamage !== null) await moveIdentityAside(this.directory, this.#disk);
    this.#ownDamage = null;
    if (this.#isTentative) await this.#persist();
    await moveLogsAside(this.directory, this.damagedGroups, this.#disk);
  }

  /**
   * Reads node.json back, and resolves to whether it was damaged and is now replaced. It also adds the checksum to a
   * file that an earlier release has written.
   * @throws as `advance`
   */
  scrub(): Promise<boolean> {
    return this.#change(async () => {
      const text = await readText(this.directory, this.#disk);
      if (text === encode(this.#content)) return false;
      // A start reads the file before it locks the logs, so the previous process may have recorded its stop since then.
      const isDamaged = text !== this.#text && !isSameButForEnds(text ?? "", this.#text ?? "");
      if (isDamaged) this.damageFound++;
      // Keep a copy instead of renaming the file, so that no crash leaves the directory without a node.json.
      if (isDamaged && text) await keepIdentity(this.directory, text, this.#disk);
      await this.#write(this.#content);
      return isDamaged;
    });
  }

  /** Returns the recorded incarnation (data directory id) of node `id`, or null if the two nodes have not met. */
  incarnationOf(id: number): string | null {
    return this.#content.peers[id]?.incarnation ?? null;
  }

  /**
   * Persists the incarnation of node `id`, unless one is already recorded; `replace` overwrites it. Returns the
   * resulting record.
   * @throws as `advance`
   */
  meet(id: number, incarnation: string, replace: boolean): Promise<KnownPeer> {
    return this.#change(async () => {
      const { peers } = this.#content;
      const known = peers[id];
      if (known !== undefined && (!replace || known.incarnation === incarnation)) return known;
      const met: KnownPeer = { incarnation, metFresh: !takesPart(this.#state) || !this.isPersistent };
      await this.#save({ ...this.#content, peers: { ...peers, [id]: met } });
      return met;
    });
  }

  /** Waits for the changes in progress. */
  async close(): Promise<void> {
    await this.#lastChange;
  }

  #change<T>(act: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(act);
    this.#lastChange = done.catch(() => {});
    return done;
  }

  /**
   * Writes node.json. The new content takes effect only once it is durable, because a reply to a peer may depend on it.
   */
  async #save(content: Content, event?: MemberEvent): Promise<void> {
    if (this.isPersistent && !this.#isTentative) await this.#write(content);
    this.#content = content;
    if (event !== undefined) this.observe(event);
    this.onChange();
  }

  async #write(content: Content): Promise<void> {
    await write(this.directory, content, this.#disk);
    this.#text = encode(content);
  }
}

export function randomIncarnation(runtime: Runtime): string {
  return Buffer.from(randomBytes(runtime, INCARNATION_BYTES)).toString("hex");
}
