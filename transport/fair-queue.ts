import type { Clock, TimerHandle } from "../runtime/index.js";

/** The fixed cost of a request, in byte equivalents, on top of the bytes of the request and its reply. */
const REQUEST_COST = 2 << 10;
/** The cost of each decoded value in a request, since one request may carry a hundred commands. */
const VALUE_COST = 256;
/** The smallest window: about thirty small requests may always be in progress. */
const LEAST_WINDOW = 128 << 10;
/** The largest window, about 16,000 small requests, so that a flood cannot starve the node's other work. */
const MOST_WINDOW = 64 << 20;
/** The interval at which demand is sampled and the window is resized. */
const LOOK_MS = 250;
/** A light flow still counts as active for this many samples after its last request. */
const REMEMBERED_LOOKS = 8;
const LITTLE = LEAST_WINDOW / 4;
/**
 * A request in progress for one to two times this many samples stops counting as load: it is waiting for a lock, a change or
 * a majority, not for this node.
 */
const STALE_LOOKS = 4;
/** The longest time spent dispatching queued requests before yielding to the event loop. */
const STREAK_MS = 5;
/** The weight of the newest sample in the moving average `hiddenCost`. */
const NEW_PART = 1 / 4;

/** The cost of the requests in progress, kept in two generations so that stale requests drop out. */
class Load {
  #young = 0;
  #old = 0;

  get cost(): number {
    return this.#young + this.#old;
  }

  add(cost: number): void {
    this.#young += cost;
  }

  /** Subtracts a request's cost. `age` is the number of `nextGeneration` calls since it was added. */
  remove(cost: number, age: number): void {
    if (age === 0) this.#young -= cost;
    else if (age === 1) this.#old -= cost;
  }

  grow(): void {
    this.#old = this.#young;
    this.#young = 0;
  }
}

/** A client request as the fair queue sees it. */
export interface QueuedRequest {
  readonly bytes: number;
  /** `FairQueue` sets the request's cost, and the generation (`age`) in which it was admitted. */
  cost: number;
  age: number;
  /** Set by the caller if the request is queued, and called when it is admitted. It must not throw. */
  begin: (() => void) | null;
}

/** The queuing state that all connections of one user share. */
class User {
  readonly name: string;
  readonly load = new Load();
  readonly visitors = new Set<Flow>();
  /** The total cost of the user's requests that were admitted from the queue. The user with the lowest goes next. */
  virtualTime = 0;
  /** The virtual time of this user's most recently dispatched flow. */
  reached = 0;
  waiting = 0;
  /** The number of this user's flows that have demand. */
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
  /** The peak cost of outstanding requests: in the last busy sample interval (`demand`) and in the current one (`peak`). */
  demand = 0;
  peak = 0;
  idleLooks = 0;
  /** A moving average of the cost that a request's size does not show: its reply bytes and decoded values. */
  hiddenCost = 0;

  constructor(user: User) {
    this.user = user;
  }
}

/**
 * Admission control with start-time fair queuing across users, then across each user's connections (flows).
 *
 * A node executes admitted requests in log order, so a heavy client can only be held back before admission. While a light
 * client is active, the work in progress is capped by a window, of which every flow may always use an equal share. Requests
 * beyond the window are queued, and the user and then the flow with the lowest virtual time goes next. If all clients have
 * about the same demand, or there is only one, requests are queued only in a flood.
 *
 * Costs are in bytes. Work in transit between nodes keeps no node busy, so the window grows by the bandwidth-delay product.
 */
export class FairQueue {
  readonly #clock: Clock;
  readonly #roundTripMs: () => number;
  readonly #users = new Map<string, User>();
  readonly #load = new Load();
  readonly #waiting = new Set<Flow>();
  #window = MOST_WINDOW;
  /** The number of users that have demand. */
  #active = 1;
  /** The load at which the window is resized without waiting for the next sample. */
  #lookAt = LEAST_WINDOW;
  #looks = 0;
  #age = 0;
  /** The virtual time of the most recently dispatched user. */
  #reached = 0;
  /** The cost of the requests completed since the last sample. */
  #done = 0;
  #speed = 0;
  #isCalling = false;
  #timer: TimerHandle | undefined;
  #callTimer: TimerHandle | undefined;

  /** `roundTripMs` returns the round-trip time to enough other nodes for a majority. */
  constructor(clock: Clock, roundTripMs: () => number) {
    this.#clock = clock;
    this.#roundTripMs = roundTripMs;
  }

  /** Adds a flow for a new connection of the user `name`. */
  visit(name: string): Flow {
    let user = this.#users.get(name);
    if (user === undefined) this.#users.set(name, (user = new User(name)));
    const visitor = new Flow(user);
    user.visitors.add(visitor);
    return visitor;
  }

  /** Removes the flow of a closed connection and drops its queued requests. */
  removeFlow(visitor: Flow): void {
    const { user } = visitor;
    visitor.queue.length = 0;
    this.#endWait(visitor);
    user.visitors.delete(visitor);
    if (user.visitors.size === 0) this.#users.delete(user.name);
  }

  /** Returns true if the request may start at once. Otherwise queues it and calls its `begin` later. */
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

  /** Records that an admitted request will reply asynchronously. Requests that reply at once delay no other request. */
  stays(visitor: Flow): void {
    const isNew = visitor.demand === 0 && visitor.peak === 0;
    this.#note(visitor);
    const { cost } = this.#load;
    if (cost >= this.#lookAt || (isNew && cost > LEAST_WINDOW)) this.#look();
    this.#timer ??= this.#clock.setTimeout(this.#onTimer, LOOK_MS);
  }

  /** Stops counting a request as load, because it only waits from here on, as a long poll does. */
  rest(visitor: Flow, turn: QueuedRequest): void {
    this.#remove(visitor, turn);
    turn.age = -Infinity;
    if (this.#waiting.size > 0) this.#call(visitor);
  }

  /** Completes a request, given the size of its reply and the number of values in its arguments. */
  end(visitor: Flow, turn: QueuedRequest, answerBytes: number, values: number): void {
    this.#remove(visitor, turn);
    this.#done += turn.cost;
    // Round to an integer: with fractional costs, the load would never return to exactly 0.
    visitor.hiddenCost += Math.round((answerBytes + values * VALUE_COST - visitor.hiddenCost) * NEW_PART);
    if (this.#waiting.size > 0) this.#call(visitor);
  }

  /** Cancels the timers. */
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

  /** Whether the request fits in its flow's equal share of the smallest window. */
  #isWithinShare({ user, load }: Flow, { cost }: QueuedRequest): boolean {
    return (load.cost + cost) * this.#active * user.active <= LEAST_WINDOW;
  }

  #note(visitor: Flow): void {
    visitor.peak = Math.max(visitor.peak, visitor.load.cost + visitor.queuedCost);
  }

  // ---- queued requests ----------------------------------------------------------------------------------------------------

  /** Marks a flow as backlogged. An idle flow earns no credit: its virtual time advances to the current one. */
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

  /** Admits queued requests while there is capacity. `last` is the flow that has just freed some. */
  #call(last: Flow | null): void {
    // An admitted request may complete synchronously and re-enter this method.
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

  /** Sets the window to the load that there would be if every user had the demand of the lightest one. */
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
