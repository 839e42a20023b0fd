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

/** A cluster of Raft cores, with the words that stories of known bugs need besides. */
export class Story extends CoreCluster {
  /** Server 0 leads term 1, everybody knows it, and nothing is in flight. */
  static led(size = 3, options: CoreClusterOptions = {}): Story {
    return new Story(size, options).begin();
  }

  // ---- what happens

  /** It is time for leader `n` to send its heartbeats; they are in flight. */
  heartbeat(n: number): void {
    this.tick(n);
  }

  /** Time goes on to where server `n` stands for election, and it does; its requests are in flight. */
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

  /** The log of `n` behind its snapshot, in the notation of `logs`. */
  expectLog(n: number, notation: string): void {
    mustBe(this.logTerms(n), terms(notation), `log of server ${n}`);
  }

  expectCommitIndex(n: number, index: number): void {
    mustBe(this.commitIndex(n), index, `commit index of server ${n}`);
  }

  /** Leader `n` counts on follower `of` up to entry `index`. */
  expectMatch(n: number, of: number, index: number): void {
    mustBe(this.core(n).state.progressOf(of)?.matchIndex, index, `matchIndex of server ${of}`);
  }

  expectRead(read: number, result: number | "waiting" | "lost"): void {
    mustBe(this.reads.get(read), result, `read ${read}`);
  }

  /** Of these answers, which are votes that were given. */
  votes(packets: readonly Packet[]): boolean[] {
    return packets.flatMap(({ message }) => (message.type === "requestVoteReply" ? [message.granted] : []));
  }
}

function roleOf(story: Story, n: number): string {
  const { role, term, leader } = story.core(n).state;
  if (role === "leader") return `leads term ${term}`;
  return role === "follower" ? `follows ${leader} in term ${term}` : `is ${role} in term ${term}`;
}
