// The requests that a mover or an operator sends to the groups of a sharded store.

import { getOrMake, type CallOptions } from "../../runtime/index.js";
import { RemoteError } from "../../labrpc/internal.js";
import { VersionError } from "../../service/internal.js";
import { GroupLink, type GroupClient, type LinkOptions } from "../client/group-link.js";
import type { ShardGroup } from "../config.js";
import { GroupInUseError, MoveBlockedError } from "../errors.js";
import type { ShardMapState } from "../map.js";
import {
  Outcome,
  ShardKind,
  ShardMemberAt,
  type AdminCommand,
  type GroupReport,
  type ShardQuery,
  type ShardReport,
} from "../protocol.js";

export class Groups {
  readonly #options: LinkOptions;
  readonly #links = new Map<string, GroupLink>();
  readonly #closing = new Set<Promise<void>>();

  constructor(options: LinkOptions) {
    this.#options = options;
  }

  submit<R = Outcome>(group: ShardGroup, command: AdminCommand, options: CallOptions): Promise<R> {
    const name = `the request to group ${group.name}`;
    return this.#clientOf(group).submit(command, { ...options, name }) as Promise<R>;
  }

  query<R>(group: ShardGroup, query: ShardQuery, options: CallOptions): Promise<R> {
    const name = `the request to group ${group.name}`;
    return this.#clientOf(group).query(query, { ...options, name }) as Promise<R>;
  }

  /** @throws VersionError if the group's servers cannot hold shards, as those of `startKVServer`. */
  async report(group: ShardGroup, options: CallOptions): Promise<GroupReport> {
    try {
      return await this.query<GroupReport>(group, [ShardKind.report], options);
    } catch (error) {
      if (!(error instanceof RemoteError && error.code === "HANDLER_FAILED")) throw error;
      throw new VersionError(`group ${group.name} cannot hold shards (${error.message}); upgrade all its nodes`);
    }
  }

  /**
   * Makes a group a member of the store, unless it is one, and returns its report. @throws GroupInUseError,
   * VersionError
   */
  async enroll(state: ShardMapState, group: ShardGroup, options: CallOptions): Promise<GroupReport> {
    const { store, config } = state;
    const report = await this.report(group, options);
    checkMember(state, group, report);
    if (report.member !== null) return report;
    await this.submit(group, [ShardKind.enroll, [store.id, group.name], config.shards.length, store.address], options);
    // The next report shows the reason if the group has refused.
    return this.enroll(state, group, options);
  }

  /**
   * Reserves disk space for a shard. Does nothing if the group reports no disk limit. @throws MoveBlockedError
   */
  async claim(
    group: ShardGroup,
    { freeDiskBytes }: GroupReport,
    { shard, epoch, bytes }: Pick<ShardReport, "shard" | "epoch" | "bytes">,
    options: CallOptions,
  ): Promise<void> {
    if (freeDiskBytes === undefined || bytes === 0) return;
    if (await this.query<boolean>(group, [ShardKind.claim, shard, epoch, Math.ceil(bytes)], options)) return;
    const what = `group ${group.name} cannot reserve ${bytes} bytes of disk space for shard ${shard}`;
    throw new MoveBlockedError(`${what}; enlarge its disks, or wait until its other shards have arrived`);
  }

  /** Closes the links to all groups but these. No call to the others may be pending. */
  retain(names: Pick<ReadonlySet<string>, "has">): void {
    for (const [name, link] of this.#links) {
      if (names.has(name)) continue;
      this.#links.delete(name);
      const closing = link.close().finally(() => this.#closing.delete(closing));
      this.#closing.add(closing);
    }
  }

  async close(): Promise<void> {
    this.retain(new Set());
    await Promise.all(this.#closing);
  }

  #clientOf(group: ShardGroup): GroupClient {
    const link = getOrMake(this.#links, group.name, () => new GroupLink(group, this.#options));
    link.update(group);
    return link.newClient();
  }
}

/** Checks that a group is this member of the store, or can become it. @throws GroupInUseError */
export function checkMember({ store }: ShardMapState, { name, servers }: ShardGroup, report: GroupReport): void {
  const refuse = (what: string): never => {
    throw new GroupInUseError(`the group at ${servers.join(",")} cannot join as "${name}": ${what}`);
  };
  const [id = report.mapOf ?? store.id, known = name] = report.member ?? [];
  if (id !== store.id) refuse("it belongs to another sharded store; use a cluster with empty data directories");
  if (known !== name) refuse(`it has joined as "${known}" before; use that name`);
  if (report.hasPlainData) refuse("it has keys or leases of its own, which would be hidden; use an empty cluster");
}

/**
 * Makes an empty key/value group the holder of a shard map, which `makeMapClerk` reaches. @throws GroupInUseError,
 * VersionError
 */
export async function createMap(group: ShardGroup, options: LinkOptions, limits: CallOptions): Promise<void> {
  const groups = new Groups(options);
  try {
    if ((await groups.submit(group, [ShardKind.createMap], limits)) === Outcome.done) return;
    const { member } = await groups.report(group, limits);
    throw new GroupInUseError(
      member === null
        ? "only an empty store can become sharded, and this one has keys or leases; use a new cluster, and copy the keys to it"
        : `this group holds shards as "${member[ShardMemberAt.name]}"; connect to the cluster with the shard map instead`,
    );
  } finally {
    await groups.close();
  }
}
