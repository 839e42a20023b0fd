// Draws the messages in the visualizer's animated view.

import { bisect } from "../../../../runtime/index.js";
import type { Message } from "../run.js";
import { actorName } from "../format.js";
import { classOf, messageGist } from "../message-text.js";
import { messageLabel, SHAPES } from "./labels.js";
import type { Places } from "./places.js";
import { pressable, set, svg } from "./svg.js";
import type { Moment } from "./recording.js";

/** A lost message travels this fraction of its path, so that its cross misses the mark in the middle of a cut link. */
const LOST_AT = 0.2;
/** That takes half of the message's recorded time plus this long. */
const LOST_AFTER_MS = 20;
/** How long a lost message's cross stays visible, in real time. */
const CROSS_MS = 700;
/** The limit on that time in simulated milliseconds. Without it, crosses would pile up at high speeds. */
const MOST_CROSS_MS = 150;

/** Within this fraction of its path from either end, a message's label is hidden, because labels overlap there. */
const CROWDED = 0.17;

/** Draws the messages in flight as moving dots. */
export class Dots {
  readonly group = svg("g", { class: "dots" });
  readonly #press: (message: Message, at: Element) => void;
  readonly #shown = new Map<Message, SVGGElement>();

  constructor(press: (message: Message, at: Element) => void) {
    this.#press = press;
  }

  show({ event, ms, speed, recording }: Moment, places: Places): void {
    const { run } = recording.loaded;
    const { messages } = run;
    const crossMs = Math.min(CROSS_MS * speed, MOST_CROSS_MS);
    const sentAt = (place: number): number => run.timeAt(messages[place]!.sent);
    const first = bisect(0, messages.length, (place) => sentAt(place) >= ms - recording.longestMs - crossMs);
    // A sharded run has few messages, and their labels tell its story.
    const isSharded = recording.plan.sharding !== undefined;
    const scale = isSharded ? 1 : places.scale;
    // Shard groups have no links to cut.
    const lostAt = isSharded ? 0.5 : LOST_AT;
    const seen = new Set<Message>();
    for (let place = first; place < messages.length && sentAt(place) <= ms; place++) {
      const message = messages[place] as Message;
      const sinceMs = ms - sentAt(place);
      const end = message.ends[0];
      const tookMs = end === undefined ? recording.longestMs : run.timeAt(end) - sentAt(place);
      const goneMs = tookMs / 2 + LOST_AFTER_MS;
      const isGone = message.isLost && sinceMs > goneMs;
      if (sinceMs > (message.isLost ? goneMs + crossMs : tookMs)) continue;
      // A request that has just arrived would cover the label of its reply.
      if (isSharded && !message.isLost && end !== undefined && end <= event) continue;
      const part = message.isLost ? lostAt * Math.min(1, sinceMs / goneMs) : sinceMs / Math.max(tookMs, 1e-3);
      const { x, y } = places.between(message.from, message.to, isSharded ? CROWDED + part * (1 - 2 * CROWDED) : part);
      const dot = this.#shown.get(message) ?? this.#make(message, recording);
      seen.add(message);
      dot.setAttribute("transform", `translate(${x.toFixed(1)} ${y.toFixed(1)}) scale(${scale})`);
      dot.classList.toggle("lost", isGone || (isSharded && message.isLost));
      dot.classList.toggle("crowded", part < CROWDED || part > 1 - CROWDED);
    }
    for (const [message, dot] of this.#shown) {
      if (seen.has(message)) continue;
      dot.remove();
      this.#shown.delete(message);
    }
  }

  #make(message: Message, recording: Moment["recording"]): SVGGElement {
    const { run } = recording.loaded;
    const name = classOf(run, message);
    const kind = `dot ${name} ${message.request === null ? "request" : "reply"}`;
    const dot = svg(
      "g",
      { class: kind, style: `--paint: var(--${name})` },
      svg("circle", { class: "hit", r: 18 }),
      svg("path", { class: "shape", d: SHAPES[name] }),
      svg("path", { class: "cross", d: "M-11 -11L11 11M11 -11L-11 11" }),
      svg("text", { x: 15, y: 5 }, messageLabel(run, message)),
    );
    const path = `${actorName(message.from)} to ${actorName(message.to)}`;
    set(dot, { "aria-label": `Message from ${path}: ${messageGist(run, message)}` });
    pressable(dot, () => this.#press(message, dot));
    this.#shown.set(message, dot);
    this.group.append(dot);
    return dot;
  }
}
