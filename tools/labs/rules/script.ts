// One case of a rule test of the lab tester (see rule.ts): a new server of the student's Raft, whose peers the test
// plays.
//
// The test writes its requests itself. The replies to the server's calls come from twins, which are servers of the same
// Raft with paused timers, so conflict hints and added RPCs need no support here. The test only decides
// whether and when a reply arrives, and may change its term and its vote.
import type { Persister } from "../../../storage/index.js";
import { within } from "../deadline.js";
import { type Lab, LabError } from "../lab.js";
import type { Dialect } from "./dialect.js";
import type { Fields, Reply, Request } from "./messages.js";
import { askNewVoter, LATENCY_MS, type Outgoing, Replica, until } from "./replica.js";
import { recorded, Transcript } from "./transcript.js";

const HANDLER_LIMIT_MS = 1000;

/** A rule as the report of a failure states it. */
export interface Statement {
  /** Its place in the paper. */
  readonly place: string;
  /** What it demands. */
  readonly says: string;
}

/** A server has violated a rule. Any other failure says nothing about the rules. */
export class RuleViolation extends LabError {
  /** The violated rule, unless it is the one under test. */
  readonly otherRule: Statement | undefined;

  constructor(message: string, otherRule?: Statement) {
    super(message);
    this.otherRule = otherRule;
  }
}

/** The fate of a call. With "hold", the peer handles the request, and its reply waits for `release`. */
export type Fate = "answer" | "hold" | "lose";

/** A call that the server under test has made. Pre-votes are not listed. */
export interface Call<R extends Request = Request> {
  readonly to: number;
  readonly atMs: number;
  readonly request: R;
  /** What the server had stored when the request left. */
  readonly disk: Persister;
  /** Set once the server has received the reply. */
  reply?: Reply;
}

export interface Answer extends Reply {
  /** What the server had stored when the reply left. */
  readonly disk: Persister;
}

export interface ScriptOptions {
  /** Default: 3. */
  readonly size?: number;
  /** Default: 1, so that server 0 is among the peers. Its id is falsy, which some solutions mistake for none. */
  readonly me?: number;
}

export class Script {
  readonly size: number;
  readonly me: number;
  /** The server's name in messages, such as "S1". */
  readonly name: string;
  readonly peers: readonly number[];
  readonly transcript: Transcript;
  readonly calls: Call[] = [];
  /** Decides about each request for a vote. An answer grants the vote, unless it is "refuse". */
  voters: (peer: number) => Fate | "refuse" = () => "lose";
  /** The fate of each request for a pre-vote. An answer grants it. */
  preVotes: "answer" | "lose" = "answer";
  /**
   * Decides about each call that the server makes as a leader. The request is null for an RPC that the solution has
   * added.
   */
  followers: (peer: number, request: Request | null) => Fate = () => "lose";
  server: Replica;
  readonly #lab: Lab;
  readonly #dialect: Dialect;
  readonly #abort: (error: unknown) => void;
  readonly #twins = new Map<number, Replica>();
  readonly #held = new Map<Call, (changes?: Reply) => Promise<void>>();
  #isOver = false;

  /** `abort` gets the errors of work in the background. */
  constructor(lab: Lab, dialect: Dialect, abort: (error: unknown) => void, { size = 3, me = 1 }: ScriptOptions) {
    this.size = size;
    this.me = me;
    this.name = `S${me}`;
    this.peers = Array.from({ length: size }, (_, i) => i).filter((i) => i !== me);
    this.transcript = new Transcript(lab.clock);
    this.#lab = lab;
    this.#dialect = dialect;
    this.#abort = abort;
    this.server = this.#boot();
  }

  get term(): number {
    return this.server.raft.getState().term;
  }

  get isLeader(): boolean {
    return this.server.raft.getState().isLeader;
  }

  get nowMs(): number {
    return this.#lab.clock.now();
  }

  /** The calls whose replies wait for `release`, oldest first. */
  get held(): Call[] {
    return [...this.#held.keys()];
  }

  sleep(ms: number): Promise<void> {
    return this.#lab.sleep(ms);
  }

  /** Waits for `condition` for at most `limitMs`, and returns whether it holds. */
  until(limitMs: number, condition: () => boolean): Promise<boolean> {
    return until(this.#lab, limitMs, condition);
  }

  /** Fails the test for a violation of its rule, unless `holds`. The report also shows the calls in `evidence`. */
  check(holds: boolean, message: string, ...evidence: (Call | undefined)[]): void {
    if (holds) return;
    for (const call of evidence) {
      if (call && !call.reply) this.transcript.message(this.me, call.to, call.request, "no reply", call.atMs);
    }
    throw new RuleViolation(message);
  }

  /** Fails the test, unless `holds`, because a step that leads up to its rule has gone wrong. */
  require(holds: boolean, message: string): void {
    if (!holds) throw new LabError(`the setup failed: ${message}`);
  }

  /** Sends a request to the server, or to the twin `to`, and returns the reply. */
  async send(request: Request, to = this.me): Promise<Answer> {
    const receiver = to === this.me ? this.server : this.twin(to);
    const from = request.rpc === "RequestVote" ? request.candidateId : request.leaderId;
    const method = this.#dialect.names.methodOf(request.rpc);
    let disk = receiver.persister;
    // The line is added first, so that it precedes what the handler applies.
    const record = to === this.me ? this.transcript.message(from, to, request, "no reply") : () => {};
    const handled = receiver.handle(method, this.#dialect.write(request), () => (disk = disk.copy()));
    const complain = (): string => `S${to} has not replied to ${request.rpc} within ${HANDLER_LIMIT_MS / 1000} s`;
    const wire = await within(this.#lab, HANDLER_LIMIT_MS, recorded(handled, record), complain);
    return { ...this.#dialect.readReply(request.rpc, wire), disk };
  }

  /** Delivers held replies in the given order. `changes` replaces their term and outcome. */
  async release(calls: readonly Call[], changes?: Reply): Promise<void> {
    for (const call of calls) {
      const deliver = this.#held.get(call)!;
      this.#held.delete(call);
      await deliver(changes);
      await this.sleep(LATENCY_MS);
    }
  }

  /** Crashes the server, and starts it again from `disk`. Default: from what it has stored by now. */
  restart(disk = this.server.persister): void {
    const copy = disk.copy();
    this.server.stop();
    this.transcript.note(`${this.name} crashes and restarts`);
    this.server = this.#boot(copy);
  }

  /** Returns the server that answers the leader's calls to `peer`. Its timers begin paused. */
  twin(peer: number): Replica {
    const twin = this.#twins.get(peer) ?? new Replica(this.#lab, { me: peer, size: this.size }).pauseTimers();
    this.#twins.set(peer, twin);
    return twin;
  }

  stop(): void {
    this.#isOver = true;
    for (const replica of [this.server, ...this.#twins.values()]) replica.stop();
  }

  #boot(persister?: Persister): Replica {
    const server: Replica = new Replica(this.#lab, {
      me: this.me,
      size: this.size,
      ...(persister && { persister }),
      onCall: (outgoing) => void this.#route(outgoing, server.persister).catch(this.#abort),
      onApply: (msg) => this.transcript.applied(this.me, msg),
    });
    return server;
  }

  async #route(outgoing: Outgoing, persister: Persister): Promise<void> {
    const { to, atMs, state } = outgoing;
    const request = this.#dialect.read(outgoing);
    const isVote = request?.rpc === "RequestVote";
    // A null request is an RPC that the solution has added. From a server that does not lead, it counts as a pre-vote.
    if (request === null ? !state.isLeader : isVote && this.#dialect.isPreVote(outgoing, request)) {
      return this.preVotes === "answer" ? outgoing.answer(await this.#askPeer(outgoing, true)) : outgoing.lose();
    }
    const fate = isVote ? this.voters(to) : this.followers(to, request);
    if (request === null) {
      return fate === "answer" ? outgoing.answer(await this.#askPeer(outgoing, false)) : outgoing.lose();
    }
    const call: Call = { to, atMs, request, disk: persister.copy() };
    this.calls.push(call);
    if (fate === "lose") return outgoing.lose();
    const answered = this.#askPeer(outgoing, isVote).catch((error: unknown) => {
      this.transcript.message(this.me, to, request, "an exception");
      throw error;
    });
    const vote = isVote ? { term: request.term, isAccepted: fate !== "refuse" } : undefined;
    const deliver = async (changes = vote): Promise<void> => {
      const wire = changes ? this.#dialect.changeReply(request.rpc, await answered, changes) : await answered;
      call.reply = this.#dialect.readReply(request.rpc, wire);
      this.transcript.message(this.me, to, request, { ...wire });
      outgoing.answer(wire);
    };
    if (fate !== "hold") return deliver();
    this.#held.set(call, deliver);
    await answered;
  }

  async #askPeer(outgoing: Outgoing, isElection: boolean): Promise<Fields> {
    await this.#lab.clock.sleep(LATENCY_MS);
    // A killed twin must not be asked, and nobody waits for the reply any more.
    if (this.#isOver) return new Promise(() => {});
    if (isElection) return askNewVoter(this.#lab, this.size, outgoing);
    return this.twin(outgoing.to).handle(outgoing.method, outgoing.args);
  }
}
