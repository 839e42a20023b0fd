import { CoreCluster, type CoreClusterOptions } from "./core-cluster.js";
import type { Disk } from "./core-disks.js";
import { terms } from "./core-messages.js";
import type { Packet } from "./core-packets.js";
import { mustBe } from "./engine-story.js";

/** What servers find on their disks, one log a server: "1x3 4" is three entries of term 1 and one of term 4. */
export function logs(...notations: string[]): Disk[] {
  const term = Math.max(0, ...notations.flatMap(terms));
  return notations.map((notation) => ({ log: terms(notation), term }));
}

/** A cluster of Raft cores, with additional steps and assertions for stories of known bugs. */
export class Story extends CoreCluster {
  /** Returns a cluster in which server 0 leads term 1, known to all servers, with nothing in flight. */
  static led(size = 3, options: CoreClusterOptions = {}): Story {
    return new Story(size, options).begin();
  }

  // ---- what happens

  /** It is time for leader `n` to send its heartbeats; they are in flight. */
  heartbeat(n: number): void {
    this.tick(n);
  }

  /** Advances time until server `n` starts an election, and leaves its requests in flight. */
  standForElection(n: number): void {
    this.now = Math.max(this.now, this.core(n).state.electionDeadline);
    this.tick(n);
  }

  // ---- what must hold

  expectLeads(n: number, term: number): void {
    mustBe(roleOf(this, n), `leads term ${term}`, `server ${n}`);
  }

  expectFollows(n: number, leader: number | null, term: number): void {
    mustBe(roleOf(this, n), `follows ${leader} in term ${term}`, `server ${n}`);
  }

  /** Asserts the log of `n` after its snapshot, in the notation of `logs`. */
  expectLog(n: number, notation: string): void {
    mustBe(this.logTerms(n), terms(notation), `log of server ${n}`);
  }

  expectCommitIndex(n: number, index: number): void {
    mustBe(this.commitIndex(n), index, `commit index of server ${n}`);
  }

  /** Asserts that leader `n` has matchIndex `index` for follower `of`. */
  expectMatch(n: number, of: number, index: number): void {
    mustBe(this.core(n).state.progressOf(of)?.matchIndex, index, `matchIndex of server ${of}`);
  }

  expectRead(read: number, result: number | "waiting" | "lost"): void {
    mustBe(this.reads.get(read), result, `read ${read}`);
  }

  /** Returns, for each of these replies, whether it grants the vote. */
  votes(packets: readonly Packet[]): boolean[] {
    return packets.flatMap(({ message }) => (message.type === "requestVoteReply" ? [message.granted] : []));
  }
}

function roleOf(story: Story, n: number): string {
  const { role, term, leader } = story.core(n).state;
  if (role === "leader") return `leads term ${term}`;
  return role === "follower" ? `follows ${leader} in term ${term}` : `is ${role} in term ${term}`;
}
