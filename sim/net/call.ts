import { decode, Internal } from "../../runtime/index.js";
import { RemoteError, serve, type Server } from "../../labrpc/internal.js";
import type { NetLoss, NetMessage, NetObserver } from "./message.js";
import type { Delivery } from "./conditions.js";
import type { Fabric, Handled, Host, Link } from "./host.js";

/**
 * One RPC on the simulated network, from its request to the single reply that its caller receives. `LinkNetwork`
 * creates one for each call. Both messages pass through `sendOver`, which applies the link's cuts, loss and delay.
 *
 *     caller                    target
 *     send ------request------> onRequest, handle
 *     onReply, take <--reply--- answer
 *
 * If either message is lost, or the target is down, the call resolves to null after a delay. That delay stands for the
 * time that a real caller needs to notice the failure, and comes from `noticeMs` in the conditions of the lost
 * message's link. If the target is down, that is the link of the reply.
 *
 * A boot is one run of a host's program, up to its next crash. A host's `gate`, if it has one, delays callbacks while
 * the host is paused or its CPU is busy.
 */
export class LinkCall implements Handled {
  readonly from: Host;
  readonly to: Host;
  readonly method: string;
  private readonly network: Fabric;
  private readonly link: Link;
  /** The caller's `boot` when it created its endpoint. If the two differ, the caller has crashed since. */
  private readonly boot: number;
  private readonly bytes: Uint8Array;
  private readonly resolve: (reply: unknown) => void;
  private readonly reject: (error: Error) => void;
  /**
   * Tells whether the target host runs the node that the caller meant to reach. It is asked when the request arrives.
   * If it returns false, the target counts as down.
   */
  private readonly isIntendedNode: (() => boolean) | undefined;
  private request: NetMessage | null = null;
  private isSettled = false;

  constructor(
    link: Link,
    boot: number,
    method: string,
    bytes: Uint8Array,
    resolve: (reply: unknown) => void,
    reject: (error: Error) => void,
    isIntendedNode?: () => boolean,
  ) {
    this.isIntendedNode = isIntendedNode;
    this.link = link;
    this.from = link.from;
    this.to = link.to;
    this.network = link.from.network;
    this.boot = boot;
    this.method = method;
    this.bytes = bytes;
    this.resolve = resolve;
    this.reject = reject;
  }

  send(): void {
    const request = this.message(/* request */ null, this.from, this.to, this.bytes, /* error */ null);
    this.request = request;
    this.sendOver(request, this.link);
  }

  /** Marks the reply as lost. The caller's call fails after a delay. */
  lose(link: Link): void {
    // Sample the fate that the reply would have had. Only a randomly lost message has a `noticeMs` above 0.
    const delivery = this.network.draw(link);
    this.giveUp(delivery.noticeMs || this.minNoticeMs(link));
  }

  private minNoticeMs(link: Link): number {
    return (link.conditions ?? this.network.conditions).noticeMs[0];
  }

  describe(): string {
    return `${this.from.name} calls ${this.method} of ${this.to.name}, whose handler has not returned`;
  }

  /** Builds a message. `request` is the message that it replies to, or null if it is the request itself. */
  private message(
    request: NetMessage | null,
    from: Host,
    to: Host,
    bytes: Uint8Array,
    error: RemoteError | null,
  ): NetMessage {
    const { network } = this;
    const id = network.nextId();
    // The size of every message goes into the run's hash.
    network.note(bytes.length);

    let body: unknown;
    return {
      id,
      call: request === null ? id : request.id,
      leg: request === null ? "request" : "reply",
      from: from.name,
      to: to.name,
      method: this.method,
      bytes,
      error,
      sentAtMs: network.clock.now(),
      body: () => (body ??= error === null ? decode(bytes) : undefined),
    };
  }

  private sendOver(message: NetMessage, link: Link): void {
    const { network } = this;
    const { observer, clock } = network;
    const delivery = network.draw(link);
    // The observer may intervene, and drop, delay or duplicate the message.
    const diversion = observer.sent?.(message);
    if (diversion?.drop) return this.drop(message, link, "intervention", delivery);
    if (link.isCut) return this.drop(message, link, "cut", delivery);
    if (delivery.isLost) return this.drop(message, link, "loss", delivery);

    const heldMs = message.leg === "request" ? link.to.heldMs(this.method) : 0;
    const delayMs = delivery.delayMs + link.distanceMs + (diversion?.delayMs ?? 0) + heldMs;
    this.transmit(message, link, () => clock.setTimeout(() => this.arrive(message), delayMs));

    const duplicateMs = diversion?.duplicateMs ?? delivery.duplicateMs;
    // A caller accepts only one reply, so only requests are duplicated.
    if (duplicateMs > 0 && message.leg === "request") {
      observer.duplicated?.(message);
      clock.setTimeout(() => this.arrive(message), delayMs + duplicateMs);
    }
  }

  /** Waits for the sender's CPU, then for the link's bandwidth, and then calls `onTransmitted`. */
  private transmit(message: NetMessage, link: Link, onTransmitted: () => void): void {
    const send = (): void => link.carry(message.leg + this.method, HEADER_BYTES + message.bytes.length, onTransmitted);
    link.prepareSend(message.bytes.length, send);
  }

  private arrive(message: NetMessage): void {
    if (message.leg === "request") {
      this.onRequest(message);
    } else {
      this.onReply(message);
    }
  }

  private drop(message: NetMessage, link: Link, why: NetLoss, delivery: Delivery): void {
    this.network.observer.dropped?.(message, why);
    // Only a randomly lost message has a sampled `noticeMs`. For any other, use the minimum plus the link's latency.
    this.giveUp(delivery.isLost ? delivery.noticeMs : this.minNoticeMs(link) + delivery.delayMs);
  }

  /** Resolves the call to null, which means "no reply", unless a reply arrives within `afterMs`. */
  private giveUp(afterMs: number): void {
    if (this.isSettled) return;
    this.network.clock.setTimeout(() => {
      if (!this.isSettled) this.runOnCaller(() => this.settle(null));
    }, afterMs);
  }

  /** Runs `act` on the calling host, unless that has crashed. If the host is paused, `act` runs when it resumes. */
  private runOnCaller(act: () => void): void {
    const { from, boot } = this;
    if (from.boot !== boot) return;
    if (from.gate === null) return act();
    from.gate(() => {
      if (from.boot === boot) act();
    });
  }

  private settle(reply: unknown): void {
    if (this.isSettled) return;
    this.isSettled = true;
    this.resolve(reply);
  }

  // ---- at the server ------------------------------------------------------------------------------------------------

  private onRequest(message: NetMessage): void {
    const { to } = this;
    // The caller's host may have withdrawn this boot's requests in flight: see `Host.recall`.
    const isWithdrawn = this.boot <= this.from.recalledLife;
    if (isWithdrawn) return this.network.observer.dropped?.(message, "loss");
    if (to.server === null || this.isIntendedNode?.() === false) return this.onTargetDown(message);
    if (to.gate === null) return this.handle(message, to.server);

    // A crash of the target fails all calls in `handling`. So the call is listed there while it waits at the gate, and
    // `handle` lists it anew while its handler runs.
    const { boot, server } = to;
    to.handling.add(this);
    to.gate(() => {
      if (to.boot !== boot) return;
      to.handling.delete(this);
      this.handle(message, server);
    });
  }

  private onTargetDown(message: NetMessage): void {
    this.network.observer.dropped?.(message, "down");
    this.lose(this.to.linkTo(this.from));
  }

  private handle(message: NetMessage, server: Server): void {
    const { to } = this;
    const { boot } = to;
    const { observer } = this.network;
    to.handling.add(this);
    observer.delivered?.(message);
    // Charge the target's CPU for decoding the request.
    to.computer?.code(message.bytes.length);

    serve(server, this.method, decode(message.bytes), to.name, (reply) => {
      // A handler may crash its own host, in which case its reply is not sent.
      if (to.boot !== boot) return;
      to.handling.delete(this);
      if (reply instanceof RemoteError) this.reportError(observer, message, reply);
      this.answer(reply);
    });
  }

  private reportError(observer: NetObserver, request: NetMessage, error: RemoteError): void {
    if (error.code === "HANDLER_FAILED") observer.failed?.(request, error);

    // If the service or method is unknown, the error's `candidates` list the known names. Such a refusal is kept, to
    // explain a run that gets stuck. A host without any service has no candidates: it has stopped serving on purpose.
    if (error.candidates.length === 0) return;
    const { from, to } = this;
    this.network[Internal.refusals]?.addError(`${from.name} to ${to.name}`, this.method, to.name, error);
  }

  private answer(reply: Uint8Array | RemoteError): void {
    const error = reply instanceof RemoteError ? reply : null;
    const bytes = error === null ? (reply as Uint8Array) : NO_BYTES;
    const message = this.message(this.request, this.to, this.from, bytes, error);
    this.sendOver(message, this.to.linkTo(this.from));
  }

  // ---- at the caller again ------------------------------------------------------------------------------------------

  private onReply(message: NetMessage): void {
    const { from } = this;
    if (this.isSettled || from.boot !== this.boot) {
      this.network.observer.dropped?.(message, "gone");
    } else if (from.gate === null) {
      this.take(message);
    } else {
      this.runOnCaller(() => this.take(message));
    }
  }

  /** Completes the call with a reply that has reached the caller. */
  private take(message: NetMessage): void {
    if (this.isSettled) return;
    this.network.observer.delivered?.(message);
    // Charge the caller's CPU for decoding the reply.
    this.from.computer?.code(message.bytes.length);
    if (message.error === null) return this.settle(decode(message.bytes));
    this.isSettled = true;
    const { code, message: text } = message.error;
    this.reject(new RemoteError(code, text));
  }
}

const NO_BYTES = new Uint8Array(0);
/** The overhead of the lower protocol layers per message. */
const HEADER_BYTES = 60;
