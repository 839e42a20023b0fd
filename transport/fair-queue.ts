import type { Clock, TimerHandle } from "../runtime/index.js";

/** What a request costs beside its bytes and those of its answer, in bytes that cost as much ... */
const REQUEST_COST = 2 << 10;
/** ... and for each value in it: one may carry a hundred commands. */
const VALUE_COST = 256;
/** So much may always be in service, whoever it belongs to: some thirty small requests ... */
const LEAST_WINDOW = 128 << 10;
/** ... and never more than this, some 16,000 small requests: a flood must not keep the node from everything else. */
const MOST_WINDOW = 64 << 20;
/** How often the window is set anew. */
const LOOK_MS = 250;
/** A connection that wants little now and then is remembered for so many looks without a request. */
const REMEMBERED_LOOKS = 8;
const LITTLE = LEAST_WINDOW / 4;
/** After one to two times as many looks a request waits for something else than this node: a lock, a change, a majority. */
const STALE_LOOKS = 4;
/** Those that have waited begin for so long in a row; then everything else gets its turn. */
const STREAK_MS = 5;
/** A new average of what is hidden holds so much of the last one. */
const NEW_PART = 1 / 4;

/** What is in service, but for what has been there for long. */
class Load {
  #young = 0;
  #old = 0;

  get cost(): number {
    return this.#young + this.#old;
  }

  add(cost: number): void {
    this.#young += cost;
  }

  /** `age`: how often `grow` was called since it came. */
  remove(cost: number, age: number): void {
    if (age === 0) this.#young -= cost;
    else if (age === 1) this.#old -= cost;
  }

  grow(): void {
    this.#old = this.#young;
    this.#young = 0;
  }
}

/** A request of a client. */
export interface QueuedRequest {
  readonly bytes: number;
  /** Set by `FairQueue`. */
  cost: number;
  age: number;
  /** Set where it has to wait, and called when its turn has come. It must not throw. */
  begin: (() => void) | null;
}

/** A user, with all its connections. */
class User {
  readonly name: string;
  readonly load = new Load();
  readonly visitors = new Set<Flow>();
  /** Grows with all that it has been given after a wait: whoever has least is next. */
  virtualTime = 0;
  /** Of its connection that was next last. */
  reached = 0;
  waiting = 0;
  /** Its connections that want something. */
  active = 1;

  constructor(name: string) {
    this.name = name;
  }
}

/** One connection of a user. */
export class Flow {
  readonly user: User;
  readonly load = new Load();
  readonly queue: QueuedRequest[] = [];
  queuedCost = 0;
  virtualTime = 0;
  /** The most that it had open at a time: lately, and since the last look. */
  demand = 0;
  peak = 0;
  idleLooks = 0;
  /** About so much more its requests cost than their bytes say. */
  hiddenCost = 0;

  constructor(user: User) {
    this.user = user;
  }
}

/**
 * Lets the requests of clients in, so that nobody who wants much keeps others waiting.
 *
 * What a node has begun it works off in the order of its log, and nothing can overtake it. So whoever wants much more than
 * others has to wait before that: while somebody wants little, only a window of work is in service. Everybody may always have
 * an even share of it there. What goes beyond the window waits here, and goes next where its user, and then its connection, has
 * been given least. Where all want about the same, or there is only one, nobody waits, short of a flood.
 *
 * Costs are in bytes. What travels between the nodes keeps none of them busy, and so does not count: over long links the
 * window is larger.
 */
export class FairQueue {
  readonly #clock: Clock;
  readonly #roundTripMs: () => number;
  readonly #users = new Map<string, User>();
  readonly #load = new Load();
  readonly #waiting = new Set<Flow>();
  #window = MOST_WINDOW;
  /** Users that want something. */
  #active = 1;
  /** Look again when there is so much in service. */
  #lookAt = LEAST_WINDOW;
  #looks = 0;
  #age = 0;
  /** `given` of the user that was next last. */
  #reached = 0;
  /** Finished since the last look. */
  #done = 0;
  #speed = 0;
  #isCalling = false;
  #timer: TimerHandle | undefined;
  #callTimer: TimerHandle | undefined;

  /** `roundTripMs`: how long a message takes to enough of the other nodes and back. */
  constructor(clock: Clock, roundTripMs: () => number) {
    this.#clock = clock;
    this.#roundTripMs = roundTripMs;
  }

  /** A connection of the user of that name. */
  visit(name: string): Flow {
    let user = this.#users.get(name);
    if (user === undefined) this.#users.set(name, (user = new User(name)));
    const visitor = new Flow(user);
    user.visitors.add(visitor);
    return visitor;
  }

  /** The connection is gone. What still waits is forgotten. */
  removeFlow(visitor: Flow): void {
    const { user } = visitor;
    visitor.queue.length = 0;
    this.#endWait(visitor);
    user.visitors.delete(visitor);
    if (user.visitors.size === 0) this.#users.delete(user.name);
  }

  /** Whether it may begin now. If not, its `begin` is called later. */
  tryAdmit(visitor: Flow, turn: QueuedRequest): boolean {
    turn.cost = REQUEST_COST + turn.bytes + visitor.hiddenCost;
    if (visitor.queue.length === 0 && (this.#load.cost < this.#window || this.#isWithinShare(visitor, turn))) {
      this.#add(visitor, turn);
      return true;
    }
    if (visitor.queue.length === 0) this.#beginWait(visitor);
    visitor.queue.push(turn);
    visitor.queuedCost += turn.cost;
    this.#note(visitor);
    return false;
  }

  /** It has begun, and its answer comes later. Others are answered at once, and never in anybody's way. */
  stays(visitor: Flow): void {
    const isNew = visitor.demand === 0 && visitor.peak === 0;
    this.#note(visitor);
    const { cost } = this.#load;
    if (cost >= this.#lookAt || (isNew && cost > LEAST_WINDOW)) this.#look();
    this.#timer ??= this.#clock.setTimeout(this.#onTimer, LOOK_MS);
  }

  /** From now on it only waits, and keeps the node from nothing. */
  rest(visitor: Flow, turn: QueuedRequest): void {
    this.#remove(visitor, turn);
    turn.age = -Infinity;
    if (this.#waiting.size > 0) this.#call(visitor);
  }

  /** It was answered, with so many bytes, and had so many values. */
  end(visitor: Flow, turn: QueuedRequest, answerBytes: number, values: number): void {
    this.#remove(visitor, turn);
    this.#done += turn.cost;
    // A whole number: sums of others would never be 0 again.
    visitor.hiddenCost += Math.round((answerBytes + values * VALUE_COST - visitor.hiddenCost) * NEW_PART);
    if (this.#waiting.size > 0) this.#call(visitor);
  }

  /** Leaves no timer behind. */
  close(): void {
    for (const timer of [this.#timer, this.#callTimer]) if (timer !== undefined) this.#clock.clearTimeout(timer);
  }

  #add(visitor: Flow, turn: QueuedRequest): void {
    turn.age = this.#age;
    this.#load.add(turn.cost);
    visitor.user.load.add(turn.cost);
    visitor.load.add(turn.cost);
  }

  #remove(visitor: Flow, { cost, age }: QueuedRequest): void {
    for (const load of [this.#load, visitor.user.load, visitor.load]) load.remove(cost, this.#age - age);
  }

  /** Together, such requests fit into the least window. */
  #isWithinShare({ user, load }: Flow, { cost }: QueuedRequest): boolean {
    return (load.cost + cost) * this.#active * user.active <= LEAST_WINDOW;
  }

  #note(visitor: Flow): void {
    visitor.peak = Math.max(visitor.peak, visitor.load.cost + visitor.queuedCost);
  }

  // ---- those who wait -----------------------------------------------------------------------------------------------------

  /** Who has not waited for a while does not get all at once what it did not want then. */
  #beginWait(visitor: Flow): void {
    const { user } = visitor;
    if (user.waiting++ === 0) user.virtualTime = Math.max(user.virtualTime, this.#reached);
    visitor.virtualTime = Math.max(visitor.virtualTime, user.reached);
    this.#waiting.add(visitor);
  }

  #endWait(visitor: Flow): void {
    if (this.#waiting.delete(visitor)) visitor.user.waiting--;
    visitor.queuedCost = 0;
  }

  /** Calls those for whom there is room. `last` has just finished something. */
  #call(last: Flow | null): void {
    // What begins may end at once, and come here again.
    if (this.#isCalling) return;
    this.#isCalling = true;
    const begun = this.#clock.now();
    while (this.#waiting.size > 0) {
      const own = last?.queue[0];
      if (own !== undefined && this.#isWithinShare(last as Flow, own)) this.#begin(last as Flow);
      else if (this.#load.cost < this.#window) this.#begin(this.#next());
      else break;
      if (this.#clock.now() - begun < STREAK_MS) continue;
      this.#callTimer ??= this.#clock.setTimeout(this.#onCallTimer, 0);
      break;
    }
    this.#isCalling = false;
  }

  readonly #onCallTimer = (): void => {
    this.#callTimer = undefined;
    this.#call(null);
  };

  #next(): Flow {
    let next: Flow | null = null;
    for (const visitor of this.#waiting) {
      const { user, virtualTime } = visitor;
      if (
        next === null ||
        user.virtualTime < next.user.virtualTime ||
        (user === next.user && virtualTime < next.virtualTime)
      )
        next = visitor;
    }
    const { user, virtualTime } = next as Flow;
    this.#reached = user.virtualTime;
    user.reached = virtualTime;
    return next as Flow;
  }

  #begin(visitor: Flow): void {
    const turn = visitor.queue.shift() as QueuedRequest;
    visitor.queuedCost -= turn.cost;
    visitor.virtualTime += turn.cost;
    visitor.user.virtualTime += turn.cost;
    if (visitor.queue.length === 0) this.#endWait(visitor);
    this.#add(visitor, turn);
    turn.begin?.();
  }

  // ---- the window ---------------------------------------------------------------------------------------------------------

  readonly #onTimer = (): void => {
    this.#timer = undefined;
    this.#speed = this.#done / LOOK_MS;
    this.#done = 0;
    const isOld = ++this.#looks % STALE_LOOKS === 0;
    if (isOld) {
      this.#age++;
      this.#load.grow();
    }
    let isAnybodyHere = false;
    for (const user of this.#users.values()) {
      if (isOld) user.load.grow();
      for (const visitor of user.visitors) {
        if (isOld) visitor.load.grow();
        forgetSlowly(visitor);
        isAnybodyHere ||= visitor.demand > 0;
      }
    }
    this.#look();
    if (isAnybodyHere) this.#timer = this.#clock.setTimeout(this.#onTimer, LOOK_MS);
    this.#call(null);
  };

  /** Sets the window to what there would be if everybody wanted as little as whoever wants least. */
  #look(): void {
    let active = 0;
    let total = 0;
    let leastOfUsers = Infinity;
    for (const user of this.#users.values()) {
      user.active = 0;
      let least = Infinity;
      for (const { demand, peak } of user.visitors) {
        const most = Math.max(demand, peak);
        if (most === 0) continue;
        user.active++;
        total += most;
        least = Math.min(least, most);
      }
      if (user.active === 0) continue;
      active++;
      leastOfUsers = Math.min(leastOfUsers, user.active * least);
    }
    const even = active * leastOfUsers;
    const travelling = 2 * this.#speed * this.#roundTripMs();
    this.#active = active;
    this.#window = active === 0 || 2 * even >= total ? MOST_WINDOW : Math.max(LEAST_WINDOW + travelling, even);
    this.#lookAt = Math.max(LEAST_WINDOW, 2 * this.#load.cost);
  }
}

function forgetSlowly(visitor: Flow): void {
  const { peak } = visitor;
  if (peak > 0) {
    visitor.demand = peak;
    visitor.idleLooks = 0;
  } else if (visitor.demand > LITTLE || ++visitor.idleLooks >= REMEMBERED_LOOKS) visitor.demand = 0;
  visitor.peak = visitor.load.cost + visitor.queuedCost;
}
