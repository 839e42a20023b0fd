// Keeps one busy client from starving the others on a node. Every request of a client passes this queue before its
// handler runs (requests.ts); requests from other nodes bypass it. `FairQueue`, below, describes the algorithm.

import { getOrMake, type Clock, type TimerHandle } from "../../runtime/index.js";

/** The fixed cost of a request, in byte equivalents, on top of the bytes of the request and its reply. */
const REQUEST_COST = 2 << 10;
/** The cost of each decoded value in a request, since one request may carry a hundred commands. */
const VALUE_COST = 256;
/**
 * The lower bound of the admission window, which caps the total cost of requests in progress: about thirty small
 * requests.
 */
const MIN_WINDOW = 128 << 10;
/** The upper bound of the admission window: about 16,000 small requests, so that a flood cannot starve other work. */
const MAX_WINDOW = 64 << 20;
/** The interval at which each connection's demand is sampled and the admission window is resized. */
const SAMPLE_INTERVAL_MS = 250;
/** A connection with little demand still counts as active for this many sample intervals after its last request. */
const MAX_IDLE_SAMPLES = 8;
const LIGHT_DEMAND = MIN_WINDOW / 4;
/**
 * A request stops counting as load after between this many and twice this many sample intervals in progress. By then it
 * is waiting for a lock, a change or a majority, not for this node.
 */
const STALE_SAMPLES = 4;
/** The longest time spent dispatching queued requests before yielding to the event loop. */
const DISPATCH_SLICE_MS = 5;
/** The smoothing factor of the moving average that estimates a request's reply size and decoding cost. */
const SMOOTHING_FACTOR = 1 / 4;

/**
 * The total cost of the requests in progress. It is kept in two generations, so that long-running requests age out of
 * it.
 */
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
    if (age === 0) {
      this.#young -= cost;
    } else if (age === 1) {
      this.#old -= cost;
    }
  }

  nextGeneration(): void {
    this.#old = this.#young;
    this.#young = 0;
  }
}

/** A client request as the fair queue sees it. */
export interface QueuedRequest {
  readonly bytes: number;
  /**
   * Set by `FairQueue`: the request's cost, and the generation in which it was admitted (`age`), so that a long-running
   * request stops counting as load.
   */
  cost: number;
  age: number;
  /** Set by the caller if the request is queued, and called when it is admitted. It must not throw. */
  begin: (() => void) | null;
}

/** The queuing state that all connections of one user share. */
class User {
  readonly name: string;
  readonly load = new Load();
  readonly flows = new Set<Flow>();
  /** The total cost of the user's requests that were admitted from the queue. The user with the lowest goes next. */
  virtualTime = 0;
  /** The fair-queuing virtual time of this user's most recently served connection. */
  dispatchedTime = 0;
  waiting = 0;
  /** The number of this user's connections that have had requests recently. */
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
  /**
   * The peak cost of this connection's outstanding requests: in its last busy sample interval (`demand`) and in the
   * current one (`peak`).
   */
  demand = 0;
  peak = 0;
  idleSamples = 0;
  /** A moving average of the cost that a request's size does not show: its reply bytes and decoded values. */
  hiddenCost = 0;

  constructor(user: User) {
    this.user = user;
  }
}

/**
 * Admission control with start-time fair queuing across users, then across each user's connections (flows).
 *
 * A node executes admitted requests in log order, so a heavy client can only be held back before admission. While a
 * light client is active, the work in progress is capped by a window, of which every flow may always use an equal
 * share. Requests beyond the window are queued, and the user and then the flow with the lowest virtual time goes next.
 * If all clients have about the same demand, or there is only one, requests are queued only in a flood.
 *
 * Costs are in bytes. Work in transit between nodes keeps no node busy, so the window grows by the bandwidth-delay
 * product.
 */
export class FairQueue {
  readonly #clock: Clock;
  readonly #roundTripMs: () => number;
  readonly #users = new Map<string, User>();
  readonly #load = new Load();
  readonly #waiting = new Set<Flow>();
  #window = MAX_WINDOW;
  /** The number of users that have had requests recently. */
  #active = 1;
  /** The load at which the admission window is resized at once, instead of at the next periodic sample. */
  #resizeAt = MIN_WINDOW;
  #samples = 0;
  /** The number of the current generation of `Load`. */
  #age = 0;
  /** The virtual time of the most recently dispatched user. */
  #dispatchedTime = 0;
  /** The cost of the requests completed since the last sample. */
  #done = 0;
  #throughput = 0;
  #isDispatching = false;
  #timer: TimerHandle | undefined;
  #dispatchTimer: TimerHandle | undefined;

  /** `roundTripMs` returns the round-trip time to enough other nodes for a majority. */
  constructor(clock: Clock, roundTripMs: () => number) {
    this.#clock = clock;
    this.#roundTripMs = roundTripMs;
  }

  /** Adds a flow for a new connection of the user `name`. */
  addFlow(name: string): Flow {
    const user = getOrMake(this.#users, name, () => new User(name));
    const flow = new Flow(user);
    user.flows.add(flow);
    return flow;
  }

  /** Removes the flow of a closed connection and drops its queued requests. */
  removeFlow(flow: Flow): void {
    const { user } = flow;
    flow.queue.length = 0;
    this.#endWait(flow);
    user.flows.delete(flow);
    if (user.flows.size === 0) this.#users.delete(user.name);
  }

  /** Returns true if the request may start at once. Otherwise queues it and calls its `begin` later. */
  tryAdmit(flow: Flow, request: QueuedRequest): boolean {
    request.cost = REQUEST_COST + request.bytes + flow.hiddenCost;
    if (flow.queue.length === 0 && (this.#load.cost < this.#window || this.#isWithinShare(flow, request))) {
      this.#add(flow, request);
      return true;
    }
    if (flow.queue.length === 0) this.#beginWait(flow);
    flow.queue.push(request);
    flow.queuedCost += request.cost;
    this.#updatePeak(flow);
    return false;
  }

  /** Records that an admitted request will reply asynchronously. Requests that reply at once delay no other request. */
  markAsync(flow: Flow): void {
    const isNew = flow.demand === 0 && flow.peak === 0;
    this.#updatePeak(flow);
    const { cost } = this.#load;
    if (cost >= this.#resizeAt || (isNew && cost > MIN_WINDOW)) this.#resizeWindow();
    this.#timer ??= this.#clock.setTimeout(this.#onTimer, SAMPLE_INTERVAL_MS);
  }

  /** Stops counting a request as load, because from now on it only waits for an event, as a long poll does. */
  park(flow: Flow, request: QueuedRequest): void {
    this.#remove(flow, request);
    // This keeps `end` from subtracting the request's cost a second time.
    request.age = -Infinity;
    if (this.#waiting.size > 0) this.#dispatch(flow);
  }

  /** Completes a request, given the size of its reply and the number of values in its arguments. */
  end(flow: Flow, request: QueuedRequest, replyBytes: number, values: number): void {
    this.#remove(flow, request);
    this.#done += request.cost;
    // Round to an integer: with fractional costs, the load would never return to exactly 0.
    flow.hiddenCost += Math.round((replyBytes + values * VALUE_COST - flow.hiddenCost) * SMOOTHING_FACTOR);
    if (this.#waiting.size > 0) this.#dispatch(flow);
  }

  /** Cancels the timers. */
  close(): void {
    for (const timer of [this.#timer, this.#dispatchTimer]) if (timer !== undefined) this.#clock.clearTimeout(timer);
  }

  #add(flow: Flow, request: QueuedRequest): void {
    request.age = this.#age;
    this.#load.add(request.cost);
    flow.user.load.add(request.cost);
    flow.load.add(request.cost);
  }

  #remove(flow: Flow, { cost, age }: QueuedRequest): void {
    for (const load of [this.#load, flow.user.load, flow.load]) load.remove(cost, this.#age - age);
  }

  /** Whether the request fits in its connection's fair share of the minimum admission window. */
  #isWithinShare({ user, load }: Flow, { cost }: QueuedRequest): boolean {
    return (load.cost + cost) * this.#active * user.active <= MIN_WINDOW;
  }

  #updatePeak(flow: Flow): void {
    flow.peak = Math.max(flow.peak, flow.load.cost + flow.queuedCost);
  }

  // ---- queued requests ----------------------------------------------------------------------------------------------

  /** Marks a flow as backlogged. An idle flow earns no credit: its virtual time advances to the current one. */
  #beginWait(flow: Flow): void {
    const { user } = flow;
    if (user.waiting++ === 0) user.virtualTime = Math.max(user.virtualTime, this.#dispatchedTime);
    flow.virtualTime = Math.max(flow.virtualTime, user.dispatchedTime);
    this.#waiting.add(flow);
  }

  #endWait(flow: Flow): void {
    if (this.#waiting.delete(flow)) flow.user.waiting--;
    flow.queuedCost = 0;
  }

  /** Admits queued requests while there is capacity. `last` is the flow that has just freed some. */
  #dispatch(last: Flow | null): void {
    // An admitted request may complete synchronously and re-enter this method.
    if (this.#isDispatching) return;
    this.#isDispatching = true;
    const startMs = this.#clock.now();
    while (this.#waiting.size > 0) {
      const own = last?.queue[0];
      if (own !== undefined && this.#isWithinShare(last as Flow, own)) {
        this.#begin(last as Flow);
      } else if (this.#load.cost < this.#window) {
        this.#begin(this.#next());
      } else {
        break;
      }
      if (this.#clock.now() - startMs < DISPATCH_SLICE_MS) continue;
      this.#dispatchTimer ??= this.#clock.setTimeout(this.#onDispatchTimer, 0);
      break;
    }
    this.#isDispatching = false;
  }

  readonly #onDispatchTimer = (): void => {
    this.#dispatchTimer = undefined;
    this.#dispatch(null);
  };

  #next(): Flow {
    let next: Flow | null = null;
    for (const flow of this.#waiting) {
      const { user, virtualTime } = flow;
      if (
        next === null ||
        user.virtualTime < next.user.virtualTime ||
        (user === next.user && virtualTime < next.virtualTime)
      ) {
        next = flow;
      }
    }
    const { user, virtualTime } = next as Flow;
    this.#dispatchedTime = user.virtualTime;
    user.dispatchedTime = virtualTime;
    return next as Flow;
  }

  #begin(flow: Flow): void {
    const request = flow.queue.shift() as QueuedRequest;
    flow.queuedCost -= request.cost;
    flow.virtualTime += request.cost;
    flow.user.virtualTime += request.cost;
    if (flow.queue.length === 0) this.#endWait(flow);
    this.#add(flow, request);
    request.begin?.();
  }

  // ---- the window ---------------------------------------------------------------------------------------------------

  readonly #onTimer = (): void => {
    this.#timer = undefined;
    this.#throughput = this.#done / SAMPLE_INTERVAL_MS;
    this.#done = 0;
    const isOld = ++this.#samples % STALE_SAMPLES === 0;
    if (isOld) {
      this.#age++;
      this.#load.nextGeneration();
    }
    let hasDemand = false;
    for (const user of this.#users.values()) {
      if (isOld) user.load.nextGeneration();
      for (const flow of user.flows) {
        if (isOld) flow.load.nextGeneration();
        sampleDemand(flow);
        hasDemand ||= flow.demand > 0;
      }
    }
    this.#resizeWindow();
    if (hasDemand) this.#timer = this.#clock.setTimeout(this.#onTimer, SAMPLE_INTERVAL_MS);
    this.#dispatch(null);
  };

  /**
   * Resizes the admission window to the total load that would result if every active user sent as little as the
   * lightest one.
   */
  #resizeWindow(): void {
    let active = 0;
    let total = 0;
    let minUserDemand = Infinity;
    for (const user of this.#users.values()) {
      user.active = 0;
      let minFlowDemand = Infinity;
      for (const { demand, peak } of user.flows) {
        const flowDemand = Math.max(demand, peak);
        if (flowDemand === 0) continue;
        user.active++;
        total += flowDemand;
        minFlowDemand = Math.min(minFlowDemand, flowDemand);
      }
      if (user.active === 0) continue;
      active++;
      minUserDemand = Math.min(minUserDemand, user.active * minFlowDemand);
    }
    const fairLoad = active * minUserDemand;
    const inTransit = 2 * this.#throughput * this.#roundTripMs();
    this.#active = active;
    this.#window = active === 0 || 2 * fairLoad >= total ? MAX_WINDOW : Math.max(MIN_WINDOW + inTransit, fairLoad);
    this.#resizeAt = Math.max(MIN_WINDOW, 2 * this.#load.cost);
  }
}

function sampleDemand(flow: Flow): void {
  const { peak } = flow;
  if (peak > 0) {
    flow.demand = peak;
    flow.idleSamples = 0;
  } else if (flow.demand > LIGHT_DEMAND || ++flow.idleSamples >= MAX_IDLE_SAMPLES) {
    flow.demand = 0;
  }
  flow.peak = flow.load.cost + flow.queuedCost;
}
