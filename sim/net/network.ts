import { Refusals } from "../../labrpc/internal.js";
import {
  checkOptions,
  forkRandom,
  getOrMake,
  Internal,
  InvalidArgumentError,
  type Clock,
  type Random,
  type Runtime,
  type WaitReporter,
} from "../../runtime/index.js";
import { checkHint, encodeRequest } from "../../labrpc/internal.js";
import { checkConditions, deliveryOf, quietConditions, type Delivery, type LinkConditions } from "./conditions.js";
import { LinkCall } from "./call.js";
import { Host, type Fabric, type Link } from "./host.js";
import type { NetObserver } from "./message.js";

const CONDITIONS = [...Object.keys(quietConditions), "bytesPerMs"];

/**
 * A simulated network of directed links. A call is two messages, a request and a reply. Each may be lost, delayed,
 * reordered or duplicated on its own link, which is decided at send time. A link can be cut in one direction only. A
 * message in flight still arrives if its link is cut or its sender crashes.
 *
 * Messages are serialized, so the two sides never share an object. If the request or reply is lost, or the handling
 * host crashes, the call resolves to null after `noticeMs` and no reply follows. Each link has its own random stream
 * and uses three numbers per message, so traffic on one link does not affect the outcomes on another.
 */
export class LinkNetwork implements Fabric {
  /** The conditions of every link that does not have its own. */
  conditions: LinkConditions;
  readonly clock: Clock;
  readonly random: Random;
  /** @internal */
  readonly observer: NetObserver;
  readonly #hosts = new Map<string, Host>();
  /** @internal */
  readonly [Internal.refusals]: Refusals;
  readonly #runtime: Runtime;
  #count = 0;

  constructor(
    runtime: Runtime,
    options: {
      conditions?: Partial<LinkConditions>;
      /** @internal */
      observer?: NetObserver;
    } = {},
  ) {
    checkOptions("LinkNetwork", options, ["conditions", "observer"]);
    checkOptions("the conditions of a network", options.conditions ?? undefined, CONDITIONS);
    checkConditions(options.conditions ?? {}, "conditions");
    this.conditions = { ...quietConditions, ...options.conditions };
    this.clock = runtime.clock;
    this.random = forkRandom(runtime.random, "network");
    this.observer = options.observer ?? {};
    this.#runtime = runtime;
    this[Internal.refusals] = new Refusals(runtime.clock);
    const describe: WaitReporter = () => this.#describeWaiting();
    describe[Internal.refusals] = () => this[Internal.refusals].describe();
    runtime.describeWaiting?.(describe);
  }

  /** Returns the host with this name, creating it if necessary. */
  host(name: string): Host {
    return getOrMake(this.#hosts, name, () => new Host(name, this));
  }

  link(from: string, to: string): Link {
    if (from === to) throw new InvalidArgumentError(`there is no link from ${from} to itself`);
    return this.host(from).linkTo(this.host(to));
  }

  /** Heals every link. */
  healAll(): void {
    for (const host of this.#hosts.values()) host.healAll();
  }

  nextId(): number {
    return this.observer.nextId?.() ?? ++this.#count;
  }

  /** Mixes a number into the run's hash. */
  note(value: number): void {
    this.#runtime.note?.(value);
  }

  call(
    link: Link,
    boot: number,
    method: string,
    args: unknown,
    hint?: unknown,
    isMeant?: () => boolean,
  ): Promise<unknown> {
    let bytes: Uint8Array;
    try {
      checkHint(hint);
      bytes = encodeRequest(method, args);
    } catch (error) {
      return Promise.reject(error);
    }
    return new Promise((resolve, reject) => {
      // A crashed caller neither sends the request nor receives a reply.
      if (link.from.boot === boot) new LinkCall(link, boot, method, bytes, resolve, reject, isMeant).send();
    });
  }

  /** @internal Samples the outcome of the next message on `link`. */
  draw(link: Link): Delivery {
    const { random } = link;
    return deliveryOf(link.conditions ?? this.conditions, random.next(), random.next(), random.next());
  }

  #describeWaiting(): string[] {
    return [...this.#hosts.values()].flatMap((host) => [...host.handling].map((call) => call.describe()));
  }
}
