// Keeps one busy client from starving the others on a node. Every request of a client passes this queue before its
// handler runs (requests.ts); requests from other nodes bypass it. `FairQueue`, below, describes the algorithm.
//
//   flow           one connection of a user
//   cost           an estimate of a request's work, in bytes
//   load           the total cost of the requests in progress
//   window         the load above which further requests are queued
//   demand         the peak cost of a flow's requests, in progress and queued, in a sample interval
//   virtual time   the cost that a user or flow has had admitted from the queue; the lowest goes next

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
/** The highest demand that counts as little. */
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

  /** Subtracts the cost of a request that was added `generationsAgo`. After two generations, it is already gone. */
  remove(cost: number, generationsAgo: number): void {
    if (generationsAgo === 0) {
      this.#young -= cost;
    } else if (generationsAgo === 1) {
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
  /** Set by `FairQueue`: the request's cost. */
  cost: number;
  /** Set by `FairQueue`: the generation of `Load` in which the request was admitted, or -Infinity once it is parked. */
  generation: number;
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
  /**
   * The virtual time of this user's most recently served flow. A flow that begins to wait starts no lower than this.
   */
  lastFlowVirtualTime = 0;
  /** The number of this user's flows that have queued requests. */
  backloggedFlows = 0;
  /** The number of this user's connections that have had requests recently. */
  activeFlows = 1;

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
 * light client is active, the work in progress is capped by a window. A flow may always use its fair share of the
 * smallest window, `MIN_WINDOW`. Other requests beyond the window are queued, and the user and then the flow with the
 * lowest virtual time goes next. If all clients have about the same demand, or there is only one, requests are queued
 * only in a flood.
 *
 * Costs are in bytes. Work in transit between nodes keeps no node busy, so the window grows by the bandwidth-delay
 * product.
 */
export class FairQueue {
  readonly #clock: Clock;
  readonly #roundTripMs: () => number;
  readonly #users = new Map<string, User>();
  readonly #load = new Load();
  readonly #backloggedFlows = new Set<Flow>();
  #window = MAX_WINDOW;
  /** The number of users that have had requests recently. */
  #activeUsers = 1;
  /** The load at which the admission window is resized at once, instead of at the next periodic sample. */
  #resizeAt = MIN_WINDOW;
  #samples = 0;
  /** The number of the current generation of `Load`. */
  #generation = 0;
  /** The virtual time of the most recently dispatched user. */
  #lastUserVirtualTime = 0;
  /** The cost of the requests completed since the last sample. */
  #completedCost = 0;
  /** The cost completed per millisecond in the last sample interval. */
  #throughput = 0;
  #isDispatching = false;
  #sampleTimer: TimerHandle | undefined;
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
      this.#addLoad(flow, request);
      return true;
    }

    if (flow.queue.length === 0) this.#beginWait(flow);
    flow.queue.push(request);
    flow.queuedCost += request.cost;
    this.#updatePeak(flow);
    return false;
  }

  /**
   * Records that an admitted request stays in progress, because it will reply asynchronously. Only then does it count
   * towards its flow's demand: a request that replies at once delays no other request.
   */
  markAsync(flow: Flow): void {
    const isNew = flow.demand === 0 && flow.peak === 0;
    this.#updatePeak(flow);

    // Do not wait for the next sample if the load has doubled, or if a new flow, which may be a light one, meets a high
    // load.
    const { cost } = this.#load;
    if (cost >= this.#resizeAt || (isNew && cost > MIN_WINDOW)) this.#resizeWindow();
    this.#sampleTimer ??= this.#clock.setTimeout(this.#onSampleTimer, SAMPLE_INTERVAL_MS);
  }

  /** Stops counting a request as load, because from now on it only waits for an event, as a long poll does. */
  park(flow: Flow, request: QueuedRequest): void {
    this.#removeLoad(flow, request);
    // This keeps `end` from subtracting the request's cost a second time.
    request.generation = -Infinity;
    if (this.#backloggedFlows.size > 0) this.#dispatch(flow);
  }

  /** Completes a request, given the size of its reply and the number of values in its arguments. */
  end(flow: Flow, request: QueuedRequest, replyBytes: number, values: number): void {
    this.#removeLoad(flow, request);
    this.#completedCost += request.cost;
    // Round to an integer: with fractional costs, the load would never return to exactly 0.
    flow.hiddenCost += Math.round((replyBytes + values * VALUE_COST - flow.hiddenCost) * SMOOTHING_FACTOR);
    if (this.#backloggedFlows.size > 0) this.#dispatch(flow);
  }

  /** Cancels the timers. */
  close(): void {
    for (const timer of [this.#sampleTimer, this.#dispatchTimer]) {
      if (timer !== undefined) this.#clock.clearTimeout(timer);
    }
  }

  #addLoad(flow: Flow, request: QueuedRequest): void {
    request.generation = this.#generation;
    this.#load.add(request.cost);
    flow.user.load.add(request.cost);
    flow.load.add(request.cost);
  }

  #removeLoad(flow: Flow, { cost, generation }: QueuedRequest): void {
    for (const load of [this.#load, flow.user.load, flow.load]) load.remove(cost, this.#generation - generation);
  }

  /**
   * Whether the request fits in its flow's fair share. That share is the smallest window, divided by the number of
   * active users and then by the number of this user's active flows. The test multiplies instead of dividing.
   */
  #isWithinShare({ user, load }: Flow, { cost }: QueuedRequest): boolean {
    return (load.cost + cost) * this.#activeUsers * user.activeFlows <= MIN_WINDOW;
  }

  #updatePeak(flow: Flow): void {
    flow.peak = Math.max(flow.peak, flow.load.cost + flow.queuedCost);
  }

  // ---- queued requests ----------------------------------------------------------------------------------------------

  /** Marks a flow as backlogged. An idle flow earns no credit: its virtual time advances to the current one. */
  #beginWait(flow: Flow): void {
    const { user } = flow;
    if (user.backloggedFlows === 0) user.virtualTime = Math.max(user.virtualTime, this.#lastUserVirtualTime);
    user.backloggedFlows++;
    flow.virtualTime = Math.max(flow.virtualTime, user.lastFlowVirtualTime);
    this.#backloggedFlows.add(flow);
  }

  #endWait(flow: Flow): void {
    if (this.#backloggedFlows.delete(flow)) flow.user.backloggedFlows--;
    flow.queuedCost = 0;
  }

  /** Admits queued requests while there is capacity. `freedFlow` is the flow that has just freed some, if any. */
  #dispatch(freedFlow: Flow | null): void {
    // An admitted request may complete synchronously and re-enter this method.
    if (this.#isDispatching) return;
    this.#isDispatching = true;

    const startMs = this.#clock.now();
    while (this.#backloggedFlows.size > 0) {
      // A flow may always use its fair share, so the flow that has freed capacity goes first, even if the window is
      // full.
      if (freedFlow !== null && this.#isFirstWithinShare(freedFlow)) {
        this.#admitFirstOf(freedFlow);
      } else if (this.#load.cost < this.#window) {
        this.#admitFirstOf(this.#takeTurn());
      } else {
        break;
      }

      if (this.#clock.now() - startMs < DISPATCH_SLICE_MS) continue;
      this.#dispatchTimer ??= this.#clock.setTimeout(this.#onDispatchTimer, 0);
      break;
    }
    this.#isDispatching = false;
  }

  #isFirstWithinShare(flow: Flow): boolean {
    const first = flow.queue[0];
    return first !== undefined && this.#isWithinShare(flow, first);
  }

  readonly #onDispatchTimer = (): void => {
    this.#dispatchTimer = undefined;
    this.#dispatch(null);
  };

  /**
   * Returns the backlogged flow whose turn it is: that of the user with the lowest virtual time, and among that user's
   * flows the one with the lowest. It records both times, as the starting point for those that begin to wait later.
   */
  #takeTurn(): Flow {
    let next: Flow | null = null;
    for (const flow of this.#backloggedFlows) {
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
    this.#lastUserVirtualTime = user.virtualTime;
    user.lastFlowVirtualTime = virtualTime;
    return next as Flow;
  }

  #admitFirstOf(flow: Flow): void {
    const request = flow.queue.shift() as QueuedRequest;
    flow.queuedCost -= request.cost;
    flow.virtualTime += request.cost;
    flow.user.virtualTime += request.cost;
    if (flow.queue.length === 0) this.#endWait(flow);
    this.#addLoad(flow, request);
    request.begin?.();
  }

  // ---- the window ---------------------------------------------------------------------------------------------------

  readonly #onSampleTimer = (): void => {
    this.#sampleTimer = undefined;
    this.#throughput = this.#completedCost / SAMPLE_INTERVAL_MS;
    this.#completedCost = 0;

    this.#samples++;
    const startsGeneration = this.#samples % STALE_SAMPLES === 0;
    if (startsGeneration) {
      this.#generation++;
      this.#load.nextGeneration();
    }
    let hasDemand = false;
    for (const user of this.#users.values()) {
      if (startsGeneration) user.load.nextGeneration();
      for (const flow of user.flows) {
        if (startsGeneration) flow.load.nextGeneration();
        sampleDemand(flow);
        hasDemand ||= flow.demand > 0;
      }
    }

    this.#resizeWindow();
    if (hasDemand) this.#sampleTimer = this.#clock.setTimeout(this.#onSampleTimer, SAMPLE_INTERVAL_MS);
    this.#dispatch(null);
  };

  /**
   * Resizes the admission window to the total load that would result if every active user sent as little as the
   * lightest one.
   */
  #resizeWindow(): void {
    let activeUsers = 0;
    let totalDemand = 0;
    let minUserDemand = Infinity;
    for (const user of this.#users.values()) {
      user.activeFlows = 0;
      let minFlowDemand = Infinity;
      for (const { demand, peak } of user.flows) {
        const flowDemand = Math.max(demand, peak);
        if (flowDemand === 0) continue;
        user.activeFlows++;
        totalDemand += flowDemand;
        minFlowDemand = Math.min(minFlowDemand, flowDemand);
      }
      if (user.activeFlows === 0) continue;
      activeUsers++;
      // A user's demand is reckoned as if each of its flows sent as little as its lightest one.
      minUserDemand = Math.min(minUserDemand, user.activeFlows * minFlowDemand);
    }

    const fairLoad = activeUsers * minUserDemand;
    // The allowance for work in transit between the nodes is twice the bandwidth-delay product.
    const inTransit = 2 * this.#throughput * this.#roundTripMs();
    this.#activeUsers = activeUsers;

    // If the fair load is at least half of the total demand, all clients are about equally heavy. None needs protection
    // then, so the window opens fully.
    this.#window =
      activeUsers === 0 || 2 * fairLoad >= totalDemand ? MAX_WINDOW : Math.max(MIN_WINDOW + inTransit, fairLoad);

    // Resize again as soon as the load has doubled.
    this.#resizeAt = Math.max(MIN_WINDOW, 2 * this.#load.cost);
  }
}

/**
 * Ends a flow's sample interval. A light flow keeps its demand through a few idle intervals, so that the window stays
 * small between its occasional requests. A heavy flow needs no such protection, and is inactive as soon as it is idle.
 */
function sampleDemand(flow: Flow): void {
  const { peak } = flow;
  if (peak > 0) {
    flow.demand = peak;
    flow.idleSamples = 0;
  } else if (flow.demand > LIGHT_DEMAND) {
    flow.demand = 0;
  } else {
    flow.idleSamples++;
    if (flow.idleSamples >= MAX_IDLE_SAMPLES) flow.demand = 0;
  }
  flow.peak = flow.load.cost + flow.queuedCost;
}
