// Decides with which members a group begins. Without this, a group that is added to the configuration after the members
// have changed could be started by two disjoint majorities, each with a log of its own.
//
// To "begin" a group is to bootstrap it with its first member list.
//
// 1. Until the members first change, every group begins with the founders.
// 2. Before that change, the leader "seals" a majority of the founders. Each persists and reports the groups that it
//    has run so far, and promises to begin no other with the founders.
// 3. If a majority may have run a group, the system group records that it begins with the founders.
// 4. Any other group is "fenced" on a sealed founder that has not run it: the founder neither campaigns nor votes in it
//    until the system group has recorded its first members. Those are the desired members at that time.
//
// For example, nodes 1, 2 and 3 found a cluster. Node 2 goes down and is replaced by 4, which seals 1 and 3. Then 3
// goes down and is replaced by 5. A group that is added now begins with 1, 4 and 5. If 2 and 3 return with that group
// configured, they are a majority of the founders. But 3 is sealed, so they cannot begin a second log.

import { firstMemberList, Members, type Member, type MemberList } from "../../../consensus/index.js";
import { ignoreExpected } from "../../../runtime/index.js";
import type { NodeParts } from "../parts.js";
import { clusterStatus } from "../status.js";
import { USERS_GROUP } from "../../config/settings.js";
import type { Group } from "../group/group.js";
import { WRITE_DEADLINE } from "../../protocol/admin.js";
import { JOINING_SERVICE } from "../../protocol/standing.js";
import { isSealedAgainst, needsListing } from "../joining/member-state.js";
import { MemberChangeError } from "../../protocol/member-request.js";
import { beginGroups, type SystemState } from "../../system-group/system-state.js";

/** How often a node with a group that has not begun checks whether a majority runs that group. */
export const GROUP_START_CHECK_MS = 500;

/** A seal replaces a file, which takes several syncs, and may wait for an earlier change of that file. */
const SEAL_TIMEOUT_MS = 30_000;

export class GroupStarts {
  readonly #parts: NodeParts;
  readonly #state: SystemState;
  readonly #logged = new Set<string>();

  constructor(parts: NodeParts, state: SystemState) {
    this.#parts = parts;
    this.#state = state;
  }

  /** Whether this node's seal forbids it to begin the group with the founders as its members. */
  isFenced(group: string): boolean {
    // The system group (`USERS_GROUP`) always begins with the founders.
    const isNewSinceSeal = group !== USERS_GROUP && isSealedAgainst(this.#parts.identity.state, group);
    return isNewSinceSeal && this.#state.firstMembersOf(group) !== "founders";
  }

  /** Whether the group has no members yet. It then says nothing about who belongs to the cluster. */
  isWaiting({ name, raft }: Group): boolean {
    if (name === USERS_GROUP || this.#state.firstMembersOf(name) !== undefined) return false;
    const membersHaveChanged = this.#state.target !== null;
    const beginsWithFounders = !membersHaveChanged && !this.isFenced(name);
    // A group whose log has entries has begun already.
    return !beginsWithFounders && raft.status().lastIndex === 0;
  }

  /** The groups that have members. */
  get begun(): Group[] {
    return [...this.#parts.groups.values()].filter((group) => !this.isWaiting(group));
  }

  /** The names of the other groups. */
  get #waiting(): string[] {
    return [...this.#parts.groups.values()].filter((group) => this.isWaiting(group)).map(({ name }) => name);
  }

  /**
   * Gives each group the first members that the system group has recorded. Call it at the start, and after each record.
   */
  update(): void {
    const { groups, identity } = this.#parts;
    const isFounder = !needsListing(identity.state);
    for (const { name, raft } of groups.values()) {
      const first = this.#state.firstMembersOf(name);
      if (first !== undefined && first !== "founders") {
        // The group was added after the members had changed, and has a member list of its own.
        raft.setFirstMembers(first);
      } else if (this.isFenced(name)) {
        // Nothing is recorded yet. With an empty list, this node neither campaigns nor votes.
        raft.setFirstMembers(firstMemberList([]));
      } else if (first === "founders" && isFounder) {
        raft.setFirstMembers(firstMemberList(identity.founders));
      }
    }
  }

  /**
   * Seals the founders and records their groups. It must precede the first change of the desired members.
   * @throws MemberChangeError
   */
  async seal({ members }: MemberList): Promise<void> {
    const { id, identity } = this.#parts;
    const founders = new Members(identity.founders, id);
    // Each reply lists the groups that one founder has run, or is null if that founder has not answered.
    const replies = await Promise.all(members.map((member) => this.#sealOne(member, /* waitsForDisk */ false)));
    const hasMajority = (): boolean => founders.isMajority(replies.filter((reply) => reply !== null).length);
    if (!hasMajority()) {
      await this.#sealSilent(members, replies, hasMajority);
    }

    const sealed = replies.filter((reply) => reply !== null);
    if (!hasMajority()) {
      const what = `only ${sealed.length} of ${members.length} nodes have stored that the members may change, and another does not answer`;
      throw new MemberChangeError("NO_MAJORITY", `${what}; check the others and their disks, and try again`);
    }

    // Record the groups that a majority may have run. A founder that has not answered may have run any group.
    const mayHaveBegun = (name: string): boolean => {
      const mayHaveRun = replies.filter((reply) => reply === null || reply.includes(name));
      return founders.isMajority(mayHaveRun.length);
    };
    const reported = [...new Set(sealed.flat())].filter((name) => name !== USERS_GROUP);
    await this.#recordFirstMembers(reported.filter(mayHaveBegun));
  }

  /**
   * Asks the founders whose reply is null again, waits for their disks, and writes their answers into `replies`.
   * Resolves when all these calls have finished, or as soon as `isEnough` returns true, because one disk may hang.
   */
  #sealSilent(
    members: readonly Member[],
    replies: (readonly string[] | null)[],
    isEnough: () => boolean,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const sealings = members.map(async (member, i) => {
        replies[i] ??= await this.#sealOne(member, /* waitsForDisk */ true);
        if (isEnough()) resolve(undefined);
      });
      Promise.all(sealings).then(resolve, reject);
    });
  }

  /**
   * Seals one founder. Resolves to its groups, or to null if it does not answer. With `waitsForDisk`, the call may take
   * up to `SEAL_TIMEOUT_MS`, but only if the founder is alive, which a quick request for its standing checks first.
   */
  async #sealOne(member: Member, waitsForDisk: boolean): Promise<readonly string[] | null> {
    const { groups, id, identity, peers } = this.#parts;
    // A node without persistence cannot store a seal, so assume that the founder has run all of this node's groups.
    if (!identity.isPersistent) return [...groups.keys()];
    if (member.id === id) return await identity.seal([...groups.keys()]);

    // The request names the founder's incarnation, so that no other data directory answers in its place. A founder
    // whose incarnation is unknown therefore cannot be sealed.
    if (member.incarnation === "") return null;
    const node = peers.addressOf(member);
    if (node === undefined) return null;
    // `standingOf` resolves to a string, the reason, if the node does not answer.
    if (waitsForDisk && typeof (await peers.standingOf(node)) === "string") return null;
    const timeoutMs = waitsForDisk ? SEAL_TIMEOUT_MS : undefined;
    return await peers.callAt<string[]>(node, `${JOINING_SERVICE}.Seal`, member.incarnation, timeoutMs);
  }

  /**
   * Has the system group record the first members of these groups. The system group chooses them when it applies the
   * command: the founders if the members have never changed, and otherwise the desired members.
   */
  async #recordFirstMembers(names: readonly string[]): Promise<void> {
    const { clients, groups } = this.#parts;
    if (names.length > 0) {
      await clients.clientOf(groups.get(USERS_GROUP) as Group).submit(beginGroups(names), WRITE_DEADLINE);
    }
  }

  /**
   * Begins each waiting group that a majority of the voters runs. The node calls it every `GROUP_START_CHECK_MS`. A
   * majority is required so that a group name that is mistyped on one node leaves no trace.
   */
  async check(): Promise<void> {
    const { groups, id, identity, logger } = this.#parts;
    if (this.#waiting.length === 0 || groups.get(USERS_GROUP)?.leader === null) return;

    const samples = await clusterStatus(this.#parts);
    const voters = new Members(this.#state.target ?? identity.founders, id);
    const running = (name: string): number =>
      samples.filter((each) => voters.ids.includes(each.id) && Object.hasOwn(each.status?.groups ?? {}, name)).length;
    const ready = this.#waiting.filter((name) => voters.isMajority(running(name)));

    for (const group of this.#waiting) {
      if (ready.includes(group) || this.#logged.has(group)) continue;
      this.#logged.add(group);
      logger.info({ group }, "this group begins once a majority of the voters runs it");
    }

    // If the system group has lost its leader, the next check tries again.
    await this.#recordFirstMembers(ready).catch(ignoreExpected);
  }
}
