// The simulated network of MIT's 6.824 labs. It carries RPCs from Clerks to servers and between servers.
//
// A caller that gets null cannot know whether the handler has run, which is why the store needs dedup. Every loss and
// delay is drawn from the runtime, so a seed repeats them. A call that arrives goes through server.ts to its handler:
// service/server/handlers.ts for a Clerk's, and consensus/messenger.ts for Raft's.
//
// Several methods run their body through `withArguments(usage, args, body)`, which helps JavaScript callers. If all of
// `args` are valid, it just runs the body. If one is invalid, it still runs the body, and then reports that argument
// with the right `usage`: as an InvalidArgumentError if the body threw a TypeError, or as a warning if the body
// succeeded.

import {
  argument,
  forkRandom,
  getOrMake,
  hasMethod,
  Internal,
  InvalidArgumentError,
  runtimeArgument,
  withArguments,
  type Runtime,
  type WaitReporter,
} from "../runtime/index.js";
import { End, NetworkState, type CallObserver, type LabCall, type Slot } from "./call.js";
import type { Server } from "./server.js";
import type { ClientEnd } from "./types.js";

/**
 * The simulated lossy network of the labs. An end (endpoint) is a one-way channel from one caller to one server, which
 * works only once it is connected and enabled. To cut a link in one direction, disable the ends of that direction.
 *
 * A call uses the modes that are set when it is made:
 * - Reliable: no delay. Unreliable: a delay of 0-26 ms, and a tenth of the requests and a tenth of the replies are
 *   dropped. The caller then gets null at once.
 * - If the end is disabled or not connected, or there is no server: null after 0-99 ms, or 0-6999 ms with longDelays.
 * - If the end is disabled, or the server deleted or replaced, while the handler runs: null within 100 ms or when the
 *   handler returns, although the handler has taken effect.
 * - With longReordering, two thirds of the replies take another 200-2199 ms, and then arrive whatever has happened
 *   meanwhile.
 *
 * Arguments and replies are serialized, so the two sides never share an object. A RemoteError from the server is
 * delayed and dropped like a reply.
 */
export class Network {
  readonly #state: NetworkState;
  readonly #ends = new Map<string, End>();
  /** One slot for each server name. An end points at a slot, so that it reaches whichever server has that name now. */
  readonly #slots = new Map<string, Slot>();

  /** Creates a reliable network. It uses the clock of `runtime` and its own fork of the runtime's random stream. */
  constructor(runtime: Runtime) {
    const makeState = (): NetworkState => new NetworkState(runtime.clock, forkRandom(runtime.random, "network"));
    this.#state = withArguments("new Network(runtime)", { runtime: runtimeArgument(runtime) }, makeState);
    runtime.describeWaiting?.(waitReporterOf(this.#state));
  }

  /**
   * Creates an end, which reaches no server before `connect` and `enable`. With `serverName` it is connected and
   * enabled.
   * @throws InvalidArgumentError if an end of that name exists.
   */
  makeEnd(name: string, serverName?: string): ClientEnd {
    if (this.#ends.has(name)) throw new InvalidArgumentError(`an end "${name}" already exists; choose a unique name`);
    const end = new End(name, this.#state);
    this.#ends.set(name, end);
    if (serverName !== undefined) {
      end.slot = this.#slot(serverName);
      end.enabled = true;
    }
    return end;
  }

  /** Removes an end, so that later calls through it get null. @throws InvalidArgumentError for an unknown end. */
  deleteEnd(name: string): void {
    const end = this.#end(name);
    this.#ends.delete(name);
    this.#disable(end);
  }

  /**
   * Points an end at the server of a name, which may be added later. @throws InvalidArgumentError for an unknown end.
   */
  connect(endName: string, serverName: string): void {
    // Without a third parameter, `argument` checks only that the value is not missing.
    const args = { serverName: argument(serverName, "the name that addServer gets") };
    const end = this.#end(endName);
    end.slot = withArguments("network.connect(endName, serverName)", args, () => this.#slot(serverName));
  }

  /** Enables or disables an end. @throws InvalidArgumentError for an unknown end. */
  enable(endName: string, on: boolean): void {
    const end = this.#end(endName);
    if (checkedOnOff("network.enable(endName, on)", on)) {
      end.enabled = true;
    } else {
      this.#disable(end);
    }
  }

  /** Registers a server under `name`, replacing any other server of that name. */
  addServer(name: string, server: Server): void {
    const slot = this.#slot(name);
    // Unlike `slot.server`, this reference survives `deleteServer`, so that `getCount` still works.
    slot.lastServer = server;

    // An argument that is not a Server is registered all the same, with a warning.
    const args = { server: argument(server, "a Server", hasMethod(server, "accept")) };
    withArguments("network.addServer(name, new Server(...services))", args, () => this.#setServer(slot, server));
  }

  /** Removes the server `name`, if it exists. Calls to it get null until another server of that name is added. */
  deleteServer(name: string): void {
    const slot = this.#slots.get(name);
    if (slot) this.#setServer(slot, null);
  }

  reliable(on: boolean): void {
    this.#state.reliable = checkedOnOff("network.reliable(on)", on);
  }

  longDelays(on: boolean): void {
    this.#state.longDelays = checkedOnOff("network.longDelays(on)", on);
  }

  longReordering(on: boolean): void {
    this.#state.longReordering = checkedOnOff("network.longReordering(on)", on);
  }

  isReliable(): boolean {
    return this.#state.reliable;
  }

  isLongDelays(): boolean {
    return this.#state.longDelays;
  }

  /**
   * How many requests reached a handler of the server that was last added under `name`.
   * @throws InvalidArgumentError when none was ever added.
   */
  getCount(name: string): number {
    const server = this.#slots.get(name)?.lastServer;
    if (!server) {
      throw new InvalidArgumentError(`no server "${name}" was ever added; known servers: ${this.#knownServers()}`);
    }
    return server.getCount();
  }

  /** Returns the number of calls made, including dropped calls and those to unreachable servers. */
  getTotalCount(): number {
    return this.#state.totalCount;
  }

  /** Encoded bytes of all arguments sent and all replies delivered. */
  getTotalBytes(): number {
    return this.#state.totalBytes;
  }

  /** Reports every later call to `observer`. */
  observe(observer: CallObserver): void {
    this.#state.observer = observer;
  }

  /** Closes the network. Later calls get null at once and are not counted. */
  cleanup(): void {
    this.#state.closed = true;
  }

  #end(name: string): End {
    const end = this.#ends.get(name);
    if (!end) throw new InvalidArgumentError(`there is no end "${name}"; make it with makeEnd first`);
    return end;
  }

  #slot(name: string): Slot {
    return getOrMake(this.#slots, name, () => ({ name, server: null, lastServer: null }));
  }

  #setServer(slot: Slot, server: Server | null): void {
    slot.server = server;
    this.#scheduleDisconnectChecks((call) => call.slot === slot);
  }

  #disable(end: End): void {
    end.enabled = false;
    this.#scheduleDisconnectChecks((call) => call.end === end);
  }

  /** Makes the affected calls, whose handlers are still running, check soon whether they have been cut off. */
  #scheduleDisconnectChecks(isAffected: (call: LabCall) => boolean): void {
    for (const call of this.#state.running) if (isAffected(call)) call.scheduleDisconnectCheck();
  }

  #knownServers(): string {
    return (
      [...this.#slots.values()]
        .filter((slot) => slot.lastServer)
        .map((slot) => `"${slot.name}"`)
        .join(", ") || "none"
    );
  }
}

/**
 * Returns the network's part of the report that a stuck simulation prints. A `WaitReporter` is a function that lists
 * what is waiting, here the calls whose handlers have not returned. Its two optional methods add the longest wait, and
 * the last calls that could not be served.
 */
function waitReporterOf({ running, refusals }: NetworkState): WaitReporter {
  const reporter: WaitReporter = () => [...running].map((call) => call.describe());
  reporter[Internal.waitedMs] = () => {
    const [oldestCall] = running;
    return Math.max(refusals.outageMs, oldestCall?.waitedMs ?? 0);
  };
  reporter[Internal.refusals] = () => refusals.describe();
  return reporter;
}

/** Returns `on`, the argument of an on/off method, and warns if it is missing or looks like a rate. */
function checkedOnOff(usage: string, on: boolean): boolean {
  const isRate = typeof on === "number" && on !== 0 && on !== 1;
  const expected = isRate
    ? "true or false, not a number: the network's loss rate and delays are fixed"
    : "true or false";
  const isValid = on !== undefined && !isRate;

  // The body is empty, so all that `withArguments` can do is warn.
  withArguments(usage, { on: argument(on, expected, isValid) }, () => {});
  return on;
}
