import { describe, expect, test } from "vitest";

import { makeEntry, defaultReplicaConfig, encodeMembers, EntryType } from "../../consensus/core/index.js";
import { RaftCore, type Request } from "../../raft/core/index.js";
import { append } from "../../raft/core/leader.js";
import { SnapshotBlob, SeededRandom } from "../../runtime/index.js";
import { Persister } from "../../storage/index.js";
import { appendEntries, bytes, installSnapshot } from "../harness/core/core-messages.js";
import { Story } from "../harness/core/story.js";
import { SEED } from "../harness/runner/depth.js";

const named = (...ids: number[]) => makeEntry(1, EntryType.members, encodeMembers(ids));
const command = (term: number) => makeEntry(term, EntryType.command, bytes("x"));

/** Server 0 of three, and its disk. */
class Server {
  readonly disk = new Persister();
  core = this.#start();

  #start(): RaftCore {
    const config = defaultReplicaConfig;
    const random = new SeededRandom(SEED);
    return new RaftCore({ me: 0, members: [0, 1, 2], config, random, stored: this.disk.load(), now: 0 });
  }

  /** What it answers does not matter here. */
  hear(message: Request): void {
    this.core.step(0, { type: "request", request: 1, message });
    this.store();
  }

  store(): void {
    for (const effect of this.core.takeEffects()) if (effect.type === "persist") this.disk.write(effect, () => {});
  }

  /** The server's configuration, both now and after a restart. */
  get members(): readonly (readonly number[])[] {
    const before = this.core.state.members.ids;
    this.core = this.#start();
    return [before, this.core.state.members.ids];
  }
}

const twice = (...ids: number[]) => [ids, ids];

describe("membership (§6)", () => {
  test("the latest configuration applies even if uncommitted, and is rolled back with its entry", () => {
    const server = new Server();
    expect(server.members).toEqual(twice(0, 1, 2));
    server.hear(appendEntries({ entries: [command(1), named(0, 1, 2, 3), named(0, 1, 2, 3, 4)] }));
    expect(server.members).toEqual(twice(0, 1, 2, 3, 4));
    server.hear(appendEntries({ term: 2, prevLogIndex: 2, prevLogTerm: 1, entries: [command(2)] }));
    expect(server.members).toEqual(twice(0, 1, 2, 3));
    server.hear(appendEntries({ term: 3, prevLogIndex: 1, prevLogTerm: 1, entries: [command(3)] }));
    expect(server.members).toEqual(twice(0, 1, 2));
  });

  test("a leader counts quorums by the configuration it has just appended", () => {
    const cluster = Story.led(5);
    cluster.act(0, ({ state }) => append(state, EntryType.members, [encodeMembers([1, 2, 0])]));
    cluster.tick(0);
    cluster.carry(0, 1, 2);
    const { commitIndex, followers, log } = cluster.core(0).state;
    expect([commitIndex, ...followers.map(({ id }) => id)]).toEqual([log.lastIndex, 1, 2]);
  });

  test("a snapshot carries the configuration at its last index, and its receiver adopts it", () => {
    const server = new Server();
    const entries = [named(0, 1, 2, 3), command(1), named(0, 1, 2)];
    server.hear(appendEntries({ entries, leaderCommit: 2 }));
    server.core.compact(0, 2, new SnapshotBlob([bytes("state")]));
    server.store();
    expect(server.disk.load().snapshot).toMatchObject({ index: 2, metadata: [1, [0, 1, 2, 3]] });
    expect(server.members).toEqual(twice(0, 1, 2));
    server.hear(installSnapshot({ lastIncludedIndex: 9, members: [0, 1, 5] }));
    expect(server.members).toEqual(twice(0, 1, 5));
  });
});
