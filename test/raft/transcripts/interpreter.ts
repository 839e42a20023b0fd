import type { Effect, ReplicaConfig, Reply, Request } from "../../../raft/core/index.js";
import { Internal } from "../../../runtime/index.js";
import { CoreCluster } from "../../harness/core/core-cluster.js";
import type { Disk } from "../../harness/core/core-disks.js";
import { terms } from "../../harness/core/core-messages.js";
import type { Sight } from "../../harness/core/core-node.js";
import { fits, isRequest, type Match, type Packet } from "../../harness/core/core-packets.js";
import { beginChange, listOf, MemberCluster } from "../../harness/core/member-cluster.js";
import { diskText, logsPicture, messageText, roleText, writeText } from "./format.js";
import type { Command } from "./transcript.js";

const KINDS: Readonly<Record<string, readonly Packet["message"]["type"][]>> = {
  votes: ["requestVote", "requestVoteReply"],
  appends: ["appendEntries", "appendEntriesReply"],
};

/** How much the transcript reports. Sends appear only if their arrival is not reported anyway. */
type Voice = "all" | "arrivals" | "states";

/**
 * Runs the commands of a transcript on a cluster of cores. The oracle of that cluster watches each step: what breaks a
 * promise of Raft is an error, never an outcome that could be written down.
 */
export class Interpreter {
  #names: string[] = [];
  #cluster: CoreCluster | MemberCluster = new CoreCluster(1);
  readonly #kept = new Map<string, readonly Packet[]>();
  #lines: string[] = [];
  #voice: Voice = "all";
  #roles: string[] = [];
  /** Where the log on each disk ends once all writes are done. */
  #lastIndices: number[] = [];
  #requests = 0;
  #replies = 0;

  readonly #commands: Readonly<Record<string, (words: readonly string[], rows: readonly string[]) => void>> = {
    cluster: (words, rows) => this.#start(words, rows),
    logs: () => this.#logs(),
    progress: ([leader]) => this.#progress(this.#server(leader)),

    timeout: ([server]) => this.#timeout(this.#server(server)),
    hint: ([server, _about, leader]) => this.#hint(this.#server(server), this.#server(leader)),
    early: ([server]) => this.#tick(this.#server(server), false),
    heartbeat: ([server]) => this.#tick(this.#server(server), true),
    wait: ([ms]) => void (this.#cluster.now += number(ms)),
    elect: ([server, ...voters]) => this.#elect(this.#server(server), voters),

    propose: ([server, ...commands]) => this.#propose(this.#server(server), commands),
    read: ([server]) => this.#read(this.#server(server)),
    snapshot: ([server]) => void this.#cluster.compact(this.#server(server)),
    transfer: ([leader, target]) => this.#transfer(this.#server(leader), this.#server(target)),
    change: ([leader, _to, ...members]) => this.#change(this.#server(leader), members),

    deliver: (words) => this.#deliver(words),
    settle: (words) => this.#settle(words),
    drop: (words) => this.#drop(words),
    copy: (words) => this.#copy(words),

    crash: ([server]) => this.#crash(this.#server(server)),
    restart: ([server]) => this.#restart(this.#server(server)),
  };

  /** After "quietly" only changes of role and term and commits are told. */
  run({ words, rows }: Command): readonly string[] {
    const isQuiet = words[0] === "quietly";
    const [verb, ...rest] = isQuiet ? words.slice(1) : words;
    const command = this.#commands[verb ?? ""];
    if (command === undefined) throw new Error(`known are ${Object.keys(this.#commands).join(", ")}`);
    this.#lines = [];
    this.#voice = isQuiet ? "states" : "all";
    command(rest, rows);
    return this.#lines;
  }

  readonly #name = (n: number): string => this.#names[n]!;

  #server(name: string | undefined): number {
    const n = this.#names.indexOf(name ?? "");
    if (n < 0) throw new Error(`"${name}" is not a server; there are ${this.#names.join(", ")}`);
    return n;
  }

  #say(line: string): void {
    this.#lines.push(line);
  }

  // ---- the situation

  /**
   * `cluster 3 preVote=off`, or a row for each server: "S1: log 1x3 2, term 4". With `members=2`, the rest may join.
   */
  #start(words: readonly string[], rows: readonly string[]): void {
    const settings = words.filter((word) => word.includes("=")).map(setting);
    const size = rows.length > 0 ? rows.length : number(words[0]);
    this.#names =
      rows.length > 0 ? rows.map((row) => row.split(":")[0]!) : Array.from({ length: size }, (_, i) => `S${i + 1}`);
    const disks = rows.map((row) => this.#disk(row.slice(row.indexOf(":") + 1)));
    const { members, ...config } = Object.fromEntries(settings) as Partial<ReplicaConfig> & { members?: number };
    const watch = (n: number, sight: Sight): void => this.#see(n, sight);
    this.#kept.clear();
    this.#roles = [];
    this.#lastIndices = [];
    this.#cluster =
      members === undefined
        ? new CoreCluster(size, { config, disks, watch })
        : new MemberCluster(size, members, config, undefined, { watch });
    for (const n of this.#cluster.all) this.#remember(n);
    if (disks.length > 0) this.#logs();
  }

  #disk(text: string): Disk {
    const disk: { -readonly [key in keyof Disk]: Disk[key] } = {};
    for (const field of text.split(",").map((part) => part.trim())) {
      const [key, ...values] = field.split(" ");
      if (key === "log") {
        disk.log = terms(values.join(" "));
      } else if (key === "term") {
        disk.term = number(values[0]);
      } else {
        throw new Error(`a server has log and term, not "${key}"`);
      }
    }
    return disk;
  }

  #remember(n: number): void {
    this.#roles[n] = roleText(this.#cluster.core(n), this.#name);
    this.#lastIndices[n] = this.#cluster.core(n).state.log.lastIndex;
  }

  #logs(): void {
    const { all } = this.#cluster;
    const core = (n: number) => (this.#cluster.isUp(n) ? this.#cluster.core(n) : null);
    this.#lines.push(
      ...logsPicture(all.map((n) => ({ name: this.#name(n), core: core(n), disk: this.#cluster.disk(n) }))),
    );
  }

  #progress(leader: number): void {
    for (const progress of this.#cluster.core(leader).state.followers) {
      const { id, state, matchIndex, nextIndex, inflightMessages, inflightBytes } = progress;
      this.#say(
        `${this.#name(id)}: ${state}, match ${matchIndex}, next ${nextIndex}, ` +
          `in flight ${inflightMessages} (${inflightBytes} bytes)`,
      );
    }
  }

  // ---- time and elections

  #timeout(n: number): void {
    this.#cluster.now = Math.max(this.#cluster.now, this.#cluster.core(n).state.electionDeadline);
    this.#tick(n, false);
  }

  /** `hint S2 about S1`: the connections of S1 to S2 have closed, and its port refuses a new one. */
  #hint(n: number, leader: number): void {
    const { now } = this.#cluster;
    this.#cluster.act(n, (core) => core[Internal.suspectLeader](now, leader, now));
    this.#say(`${this.#name(n)} suspects that ${this.#name(leader)} has died`);
  }

  #tick(n: number, shouldLead: boolean): void {
    if (this.#cluster.core(n).state.isLeader() !== shouldLead) {
      throw new Error(`${this.#name(n)} ${shouldLead ? "does not lead" : "leads"}`);
    }
    this.#cluster.tick(n);
  }

  /** Makes `n` leader with the votes of these servers, or all; followers have not heard from it yet. */
  #elect(n: number, names: readonly string[]): void {
    this.#voice = "states";
    const voters = names.length > 0 ? names.map((name) => this.#server(name)) : this.#cluster.all;
    const isVote = this.#match(["votes"]).where!;
    const where = (packet: Packet): boolean =>
      isVote(packet) && voters.includes(packet.from === n ? packet.to : packet.from);
    for (let attempt = 0; attempt < 5 && !this.#cluster.core(n).state.isLeader(); attempt++) {
      // Wait until leader stickiness has expired everywhere.
      this.#cluster.now += this.#cluster.config.electionTimeoutMaxMs;
      this.#timeout(n);
      this.#cluster.deliverAll({ with: n, where });
    }
    if (!this.#cluster.core(n).state.isLeader()) throw new Error(`${this.#name(n)} does not win`);
  }

  // ---- what services ask for

  #propose(n: number, commands: readonly string[]): void {
    const before = this.#lines.length;
    const index = this.#cluster.propose(n, ...commands);
    const last = index + commands.length - 1;
    const where = index === last ? `entry ${index}` : `entries ${index}-${last}`;
    this.#lines.splice(before, 0, `${this.#name(n)} ${index === 0 ? "refuses" : `takes ${where}`}`);
  }

  #read(n: number): void {
    const read = this.#cluster.read(n);
    this.#lines.unshift(`${this.#name(n)} ${read === 0 ? "refuses" : `takes read ${read}`}`);
  }

  #transfer(leader: number, target: number): void {
    const { now } = this.#cluster;
    this.#cluster.act(leader, (core) => {
      core.transfer(now, target);
      core.flush(now);
    });
  }

  /** `change S1 to S1 S2 (S3)`: the leader S1 appends this member list, in which S3 is a learner. */
  #change(leader: number, members: readonly string[]): void {
    const ids = members.join(" ").replaceAll(/\w+/g, (name) => String(this.#server(name)));
    beginChange(this.#cluster, leader, listOf(ids));
  }

  // ---- the network

  /**
   * Which messages: "S1->S2", "S1<>S2" (both ways), "with S1"; "votes", "appends"; "among S1 S2 S3" at the end.
   * Nothing: all.
   */
  #match(words: readonly string[]): Match {
    const tests: ((packet: Packet) => boolean)[] = [];
    const rest = [...words];
    for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
      const kinds = KINDS[word];
      const [, a, arrow, b] = /^(\S+?)(->|<>)(\S+)$/.exec(word) ?? [];
      if (kinds !== undefined) {
        tests.push(({ message }) => kinds.includes(message.type));
      } else if (word === "among") {
        tests.push(this.#among(rest.splice(0)));
      } else if (word === "with") {
        tests.push(this.#between(rest.shift()!, "<>", "*"));
      } else if (arrow !== undefined) {
        tests.push(this.#between(a!, arrow, b!));
      } else {
        throw new Error(`"${word}" does not say which messages`);
      }
    }
    return { where: (packet) => tests.every((test) => test(packet)) };
  }

  #among(names: readonly string[]): (packet: Packet) => boolean {
    const servers = names.map((name) => this.#server(name));
    return ({ from, to }) => servers.includes(from) && servers.includes(to);
  }

  #between(a: string, arrow: string, b: string): (packet: Packet) => boolean {
    const ends = [a, b].map((name) => (name === "*" ? undefined : this.#server(name)));
    const fit = (from: number | undefined, to: number | undefined, packet: Packet): boolean =>
      (from === undefined || packet.from === from) && (to === undefined || packet.to === to);
    return (packet) => fit(ends[0], ends[1], packet) || (arrow === "<>" && fit(ends[1], ends[0], packet));
  }

  #take(words: readonly string[]): readonly Packet[] {
    return expectSome(this.#cluster.take(this.#match(words)));
  }

  /** One wave, not what is sent in answer; or what was copied under a name, once more. */
  #deliver(words: readonly string[]): void {
    const packets = this.#kept.get(words[0] ?? "") ?? this.#take(words);
    for (const packet of packets) this.#cluster.arrive(packet);
  }

  /** Delivers until no such message is left. */
  #settle(words: readonly string[]): void {
    const isQuiet = this.#voice === "states";
    if (!isQuiet) this.#voice = "arrivals";
    this.#requests = 0;
    this.#replies = 0;
    this.#cluster.deliverAll(this.#match(words));
    if (!isQuiet) {
      this.#say(`(${count(this.#requests, "request", "requests")}, ${count(this.#replies, "reply", "replies")})`);
    }
  }

  #drop(words: readonly string[]): void {
    const packets = this.#take(words);
    if (this.#voice === "states") return;
    for (const packet of packets) this.#say(`the network drops ${this.#packetText(packet)}`);
  }

  /** `copy S1->S2 as late`: it arrives as usual, and once more with `deliver late`. */
  #copy(words: readonly string[]): void {
    const at = words.indexOf("as");
    const match = this.#match(words.slice(0, at));
    const packets = expectSome(this.#cluster.mail.filter((packet) => fits(packet, match)));
    this.#kept.set(words[at + 1]!, packets);
    for (const packet of packets) this.#say(`kept: ${this.#packetText(packet)}`);
  }

  // ---- crashes

  #crash(n: number): void {
    this.#cluster.crash(n);
    this.#say(`${this.#name(n)} is down; its disk: ${diskText(this.#cluster.disk(n), this.#name)}`);
  }

  #restart(n: number): void {
    this.#cluster.restart(n);
    this.#remember(n);
    this.#say(`${this.#name(n)}: ${this.#roles[n]}`);
  }

  // ---- what happens

  #see(n: number, sight: Sight): void {
    if (sight.type === "effect") this.#effect(n, sight.effect);
    if (sight.type !== "arrives") return;
    if (isRequest(sight.packet.message)) {
      this.#requests++;
    } else {
      this.#replies++;
    }
    if (this.#voice !== "states") this.#say(this.#packetText(sight.packet));
  }

  #effect(n: number, effect: Effect): void {
    const name = this.#name(n);
    switch (effect.type) {
      case "persist":
        return this.#persist(n, effect);
      case "send":
      case "reply":
        if (this.#voice !== "all") return;
        return this.#say(
          `  ${name} ${effect.type === "send" ? `sends to ${this.#name(effect.to)}` : "answers"}: ${this.#messageText(effect.message)}`,
        );
      case "commit":
        return this.#say(`  ${name} commits up to ${effect.index}`);
      case "restore":
        return this.#say(`  ${name} restores its service from the snapshot`);
      case "readReady":
        return this.#say(`  ${name} may answer read ${effect.reads.join(", ")} once entry ${effect.index} is applied`);
      case "readLost":
        return this.#say(`  ${name} fails read ${effect.reads.join(", ")}`);
      case "transfer":
        return this.#say(`  ${name} reports that the transfer ${effect.ok ? "succeeded" : "failed"}`);
      case "state": {
        const role = roleText(this.#cluster.core(n), this.#name);
        if (role !== this.#roles[n]) this.#say(`  ${name}: ${role}`);
        this.#roles[n] = role;
        return;
      }
      default:
    }
  }

  #persist(n: number, effect: Effect & { type: "persist" }): void {
    const lastIndex = this.#lastIndices[n]!;
    if (effect.firstIndex > 0) this.#lastIndices[n] = effect.firstIndex + effect.entries.length - 1;
    if (this.#voice === "states") return;
    const what = writeText(effect, lastIndex, this.#name);
    this.#say(`  ${this.#name(n)} writes ${what}`);
  }

  #packetText({ from, to, message }: Packet): string {
    return `${this.#name(from)} -> ${this.#name(to)}: ${this.#messageText(message)}`;
  }

  #messageText(message: Request | Reply): string {
    return messageText(message);
  }
}

function expectSome(packets: readonly Packet[]): readonly Packet[] {
  if (packets.length === 0) throw new Error("there is no such message");
  return packets;
}

function count(amount: number, one: string, many: string): string {
  return `${amount} ${amount === 1 ? one : many}`;
}

function number(word: string | undefined): number {
  const value = Number(word);
  if (word === undefined || !Number.isFinite(value)) throw new Error(`"${word}" is not a number`);
  return value;
}

function setting(word: string): [string, number | boolean] {
  const [key, value] = word.split("=") as [string, string];
  return [key, value === "on" ? true : value === "off" ? false : number(value)];
}
