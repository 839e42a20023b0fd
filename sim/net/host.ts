import { forkRandom, type Clock, type Random } from "../../runtime/index.js";
import type { ClientEnd, Server } from "../../labrpc/index.js";
import type { Delivery, LinkConditions } from "./conditions.js";
import type { NetObserver } from "./message.js";
import { Pipe } from "./pipe.js";

/** What hosts and calls need of their network. */
export interface Fabric {
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: NetObserver;
  readonly conditions: LinkConditions;
  host(name: string): Host;
  call(link: Link, life: number, method: string, args: unknown): Promise<unknown>;
  draw(link: Link): Delivery;
  nextId(): number;
  note(value: number): void;
}

/** A call that a host is busy with. */
export interface Handled {
  readonly from: Host;
  /** The reply, which would have taken this link, will never come. */
  lose(link: Link): void;
  describe(): string;
}

/** The TCP of one life of a host: see sockets.ts. */
export interface Stack {
  /** That life is over. `power`: the machine itself is gone, and says nothing. */
  end(power: boolean): void;
}

/** What a host computes with. */
export interface Computer {
  /** Takes the time that encoding or decoding so many bytes costs. */
  code(bytes: number): void;
  /** How long it is still busy with what it has begun. */
  readonly busyMs: number;
}

/** One direction between two hosts. */
export class Link {
  readonly from: Host;
  readonly to: Host;
  /** Its own; null: those of the network. */
  conditions: LinkConditions | null = null;
  readonly random: Random;
  /** Carries the bytes of its messages; without a limit of its own it is as fast as the conditions say. */
  readonly pipe: Pipe;
  /** Its own limit, where the conditions allow more. */
  mostBytesPerMs = Infinity;
  /** The two ends lie so far apart that each message takes this much longer than the conditions say. */
  distanceMs = 0;
  /** A person has cut it: it stays so beside all other cuts. */
  isBlocked = false;
  #cuts = 0;
  /** By line: who waits for those before it. */
  readonly #lines = new Map<string, (() => void)[]>();

  constructor(from: Host, to: Host, random: Random) {
    this.from = from;
    this.to = to;
    this.random = random;
    this.pipe = new Pipe(from.network.clock);
  }

  get isCut(): boolean {
    return this.#cuts > 0 || this.isBlocked;
  }

  /** Calls `underWay` when the link has carried so many bytes. Those of one line keep their order, as on a connection. */
  carry(line: string, bytes: number, underWay: () => void): void {
    if (this.pipe.bytesPerMs === Infinity) return underWay();
    const send = (): void =>
      this.pipe.send(bytes, () => {
        underWay();
        const next = this.#lines.get(line)?.shift();
        if (next === undefined) this.#lines.delete(line);
        else next();
      });
    const waiting = this.#lines.get(line);
    if (waiting !== undefined) return void waiting.push(send);
    this.#lines.set(line, []);
    send();
  }

  /** Nothing that is sent from now on gets through, until each cut was healed. */
  cut(): void {
    this.#cuts++;
  }

  heal(): void {
    if (this.#cuts > 0) this.#cuts--;
  }

  /** Takes back all cuts. */
  healAll(): void {
    this.#cuts = 0;
    this.isBlocked = false;
  }
}

/** A machine with a name in the network. It lives many lives: what belonged to one has no effect in the next. */
export class Host {
  readonly name: string;
  readonly network: Fabric;
  /** Not null: the host sleeps. What reaches it is handed over, to be called when it wakes. */
  gate: ((arrive: () => void) => void) | null = null;
  server: Server | null = null;
  /** Null: what it does takes no time. */
  computer: Computer | null = null;
  life = 0;
  /** Requests of lives up to this one that are still under way do not arrive. */
  recalledLife = -1;
  /** Calls that a handler of this life is still busy with. */
  readonly handling = new Set<Handled>();
  /** Null: nobody has used a socket in this life. */
  stack: Stack | null = null;
  /** It has no power: nothing there even says that nobody listens. */
  isDark = false;
  readonly #links = new Map<string, Link>();

  constructor(name: string, network: Fabric) {
    this.name = name;
    this.network = network;
  }

  /** Requests reach `server` from now on. */
  serve(server: Server): void {
    this.server = server;
  }

  /**
   * The life ends: nobody serves here, what was being worked on is lost (its callers are told so in time), and the
   * calls made in this life never end. `power`: it is dark from now on.
   */
  crash(power = false): void {
    this.life++;
    this.server = null;
    this.isDark = power;
    this.stack?.end(power);
    this.stack = null;
    const lost = [...this.handling];
    this.handling.clear();
    for (const call of lost) call.lose(this.linkTo(call.from));
  }

  /** All requests that it has sent in this life and that are still under way are lost. */
  recall(): void {
    this.recalledLife = this.life;
  }

  /** A channel to the host `to`, for the present life. */
  end(to: string): ClientEnd {
    const { network, life } = this;
    const link = this.linkTo(network.host(to));
    return { call: (method, args) => network.call(link, life, method, args) as Promise<never> };
  }

  /** Takes back the cuts of all links from here. */
  healAll(): void {
    for (const link of this.#links.values()) link.healAll();
  }

  linkTo(to: Host): Link {
    let link = this.#links.get(to.name);
    if (link === undefined) {
      link = new Link(this, to, forkRandom(this.network.random, `net ${this.name}->${to.name}`));
      this.#links.set(to.name, link);
    }
    return link;
  }
}
