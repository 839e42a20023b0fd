// The menus with which the user injects faults in the visualizer's animated view, such as a crash or a cut link.

import type { Action, Link } from "../../../sweep/index.js";
import { byId, el, fill } from "../dom.js";
import { linksBetween } from "../fork/fork.js";
import type { Message } from "../run.js";
import { actorName } from "../format.js";
import { messageGist } from "../message-text.js";
import { standingOf } from "../state.js";
import type { Target } from "./picture.js";
import type { Moment } from "./recording.js";

/** A menu item, with its label and its actions. */
interface Choice {
  readonly text: string;
  readonly actions: readonly Action[];
}

/** Carries out the user's choice. `message` is the message that the actions apply to, if any. */
export type Choose = (actions: readonly Action[], message: Message | null) => void;

const SLOW_MS = 120;
const LATE_MS = 150;
/** The gap in pixels between the menu and its target or the window's edge. */
const ROOM = 12;

/** The context menu of a server, link or message. Escape or a click elsewhere closes it. */
export class Menu {
  readonly #box = byId("stage-menu");
  readonly #choose: Choose;

  constructor(choose: Choose) {
    this.#choose = choose;
    this.#box.addEventListener("keydown", (event) => {
      const by = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (by === undefined) return;
      event.preventDefault();
      event.stopPropagation();
      const buttons = [...this.#box.querySelectorAll("button")];
      const at = buttons.indexOf(document.activeElement as HTMLButtonElement);
      buttons[(at + by + buttons.length) % buttons.length]?.focus();
    });
  }

  open(target: Target, at: Element, moment: Moment): void {
    const [title, choices] = contentOf(target, moment);
    const message = target.type === "message" ? target.message : null;
    const buttons = choices.map(({ actions, text }) =>
      el("button", { role: "menuitem", click: () => this.#done(actions, message) }, text),
    );
    fill(this.#box, el("p", {}, title), ...buttons);
    const place = at.getBoundingClientRect();
    this.#box.showPopover();
    const { height, width } = this.#box.getBoundingClientRect();
    const right = place.right + ROOM;
    const beside = right + width > innerWidth ? place.left - width - ROOM : right;
    const wanted = target.type === "link" ? place.left + place.width / 2 : beside;
    const left = Math.max(ROOM, Math.min(innerWidth - width - ROOM, wanted));
    const top = Math.max(ROOM, Math.min(innerHeight - height - ROOM, place.top + place.height / 2 - height / 2));
    this.#box.style.left = `${left}px`;
    this.#box.style.top = `${top}px`;
    buttons[0]?.focus();
  }

  #done(actions: readonly Action[], message: Message | null): void {
    this.#box.hidePopover();
    this.#choose(actions, message);
  }
}

function contentOf(target: Target, moment: Moment): [title: string, choices: readonly Choice[]] {
  switch (target.type) {
    case "server":
      return [`S${target.server}`, serverChoices(target.server, moment)];
    case "link": {
      const [from, to] = target.link;
      return [`S${from} and S${to}`, linkChoices(target.link, moment)];
    }
    case "message": {
      const { run } = moment.recording.loaded;
      const { message } = target;
      const title = `${actorName(message.from)} → ${actorName(message.to)}: ${messageGist(run, message)}`;
      return message.isLost ? [`${title}. It is lost.`, []] : [title, messageChoices(message)];
    }
  }
}

function serverChoices(server: number, { event, ms, recording }: Moment): Choice[] {
  // `conditions` knows which links are cut and which servers are slow at any time.
  const { plan, conditions } = recording;
  const states = recording.loaded.states.at(event);
  const others = [...states.keys()].filter((other) => other !== server);
  const links = linksBetween([server], others);
  const isUp = states[server]?.isUp === true;
  const isIsolated = links.every(([from, to]) => !conditions.reaches(from, to, ms));
  const membership: Choice =
    standingOf(states, server) === "outside"
      ? { text: "Add to the cluster", actions: [{ type: "addServer", server }] }
      : { text: "Remove from the cluster", actions: [{ type: "removeServer", server }] };
  const isolation: Choice = isIsolated
    ? { text: "Reconnect", actions: [{ type: "heal", links }] }
    : { text: "Cut off from the others", actions: [{ type: "cut", links }] };
  const slow = (byMs: number): readonly Action[] => [{ type: "slow", server, byMs }];
  return [
    isUp
      ? { text: "Crash", actions: [{ type: "crash", server, power: false }] }
      : { text: "Start again", actions: [{ type: "restart", server }] },
    // Shard groups send no messages to each other, so cutting one off would have no effect.
    ...(plan.sharding === undefined ? [isolation] : []),
    conditions.isSlow(server, ms)
      ? { text: "Usual speed", actions: slow(0) }
      : { text: "Slow down", actions: slow(SLOW_MS) },
    ...(plan.members === undefined ? [] : [membership]),
  ];
}

function linkChoices([a, b]: readonly [number, number], { ms, recording: { conditions } }: Moment): Choice[] {
  const ways = linksBetween([a], [b]);
  const works = ways.map(([from, to]) => conditions.reaches(from, to, ms));
  const cut = (links: readonly Link[]): readonly Action[] => [{ type: "cut", links }];
  return [
    works.every(Boolean)
      ? { text: "Cut both ways", actions: cut(ways) }
      : { text: "Heal", actions: [{ type: "heal", links: ways }] },
    ...ways
      .filter((_, i) => works[i])
      .map(([from, to]) => ({ text: `Cut from S${from} to S${to}`, actions: cut([[from, to]]) })),
  ];
}

function messageChoices(message: Message): Choice[] {
  const choices: Choice[] = [
    { text: "Lose it", actions: [{ type: "drop" }] },
    { text: "Delay it", actions: [{ type: "delay", byMs: LATE_MS }] },
  ];
  if (message.request === null) choices.push({ text: "Deliver it twice", actions: [{ type: "duplicate", byMs: 30 }] });
  return choices;
}
