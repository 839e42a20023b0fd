// The SVG drawing of the cluster in the visualizer's animated view. The figures of servers, links and clients
// are built once for each layout, and then updated for every frame. A figure's `root` is its outermost SVG element.
//
// In a lesson about shards, each server stands for a whole replica group, a "shard group", which group.ts labels.

import { RoleCode } from "../../../../sim/internal.js";
import { byId } from "../dom.js";
import { isRead, type Message, type Operation } from "../run.js";
import { standingOf, type ServerState, type Standing } from "../state.js";
import { termPaint } from "../theme.js";
import { roleName, shortTermText, termText } from "../format.js";
import { Dots } from "./dots.js";
import { showGroup } from "./group.js";
import { clientBox, Places } from "./places.js";
import { clientName, unquote } from "./story.js";
import { pressable, set, svg, write } from "./svg.js";
import type { Moment, Recording } from "./recording.js";

/** An item of the picture that the user can click. */
export type Target =
  | { readonly type: "server"; readonly server: number }
  | { readonly type: "link"; readonly link: readonly [number, number] }
  | { readonly type: "message"; readonly message: Message };

const CROWN = "M-20 0L-24 -20L-11 -10L0 -25L11 -10L24 -20L20 0Z";
const GAP = "M-5 -13V13M5 -13V13";
const ARROW = "M18 -9L32 0L18 9";
/** A follower is labelled by its standing in the member list. */
const FOLLOWER_LABELS: Readonly<Record<Standing, string>> = {
  voter: "follower",
  learner: "learner",
  outside: "no member",
};
/** How long a reply stays visible beside its client. */
const ANSWER_MS = 500;
const MIN_ANSWER_MS = 60;
/** Playback speeds below this one count as slow motion. */
const SLOW_MOTION = 0.25;
const MIN_FONT_PX = 12;
/** An upper bound on the mean width of a letter in the label below a server. */
const ROLE_LETTER_PX = 10;
const MAX_SHARD_FONT_PX = 17;
/** The width of a line above a shard group, in multiples of its font size. */
const SHARD_LINE_EMS = 9.5;

interface ServerFigure {
  readonly root: SVGGElement;
  readonly timer: SVGCircleElement;
  readonly body: SVGCircleElement;
  readonly crown: SVGPathElement;
  readonly name: SVGTextElement;
  readonly term: SVGTextElement;
  readonly role: SVGTextElement;
  /** A second line of text, which only shard groups have. */
  readonly detail: SVGTextElement;
}

interface LinkFigure {
  readonly link: readonly [number, number];
  readonly root: SVGGElement;
}

interface ClientFigure {
  readonly client: number;
  /** The line that shows the client's call or its result. */
  readonly callLine: SVGTextElement;
  readonly root: SVGGElement;
}

/** Draws the servers, their links, the clients and the messages in flight. */
export class Picture {
  readonly #svg = byId("picture");
  readonly #press: (target: Target, at: Element) => void;
  readonly #dots: Dots;
  #places = new Places(1, 1, 1, []);
  #servers: readonly ServerFigure[] = [];
  #links: readonly LinkFigure[] = [];
  #clients: readonly ClientFigure[] = [];
  /** The size and the actors for which the figures were built. They are built again if that changes. */
  #madeFor = "";

  constructor(press: (target: Target, at: Element) => void) {
    this.#press = press;
    this.#dots = new Dots((message, at) => press({ type: "message", message }, at));
  }

  /**
   * Draws a moment. During a lesson the viewer sends no requests, so the viewer's client, the last one, is left out.
   */
  show(moment: Moment, isLesson: boolean): void {
    const { recording, event, ms } = moment;
    const { clientWidth: width, clientHeight: height } = this.#svg;
    const { clients, servers, sharding } = recording.plan;
    const allClients = [...clients.keys()];
    const shown = isLesson ? allClients.slice(0, -1) : allClients;
    const shape = `${width} ${height} ${servers} ${clients.length} ${shown.join()} ${sharding?.mover}`;
    if (shape !== this.#madeFor) {
      this.#madeFor = shape;
      this.#places = new Places(width, height, servers, shown, sharding !== undefined);
      this.#makeFigures(recording);
    }

    const states = recording.loaded.states.at(event);
    const standings = states.map((_, server) => standingOf(states, server));
    for (const [i, figure] of this.#servers.entries()) {
      if (sharding === undefined) {
        this.#updateServer(figure, i, states[i] as ServerState, standings[i] as Standing, moment);
      } else {
        showGroup(figure, i, states[i] as ServerState, recording.loaded.run);
      }
    }
    for (const { root, link } of this.#links) {
      this.#updateLink(root, link, recording, ms);
      root.style.display = link.some((server) => standings[server] === "outside") ? "none" : "";
    }
    for (const figure of this.#clients) this.#updateClient(figure, moment);
    this.#dots.show(moment, this.#places);
  }

  #makeFigures({ plan }: Recording): void {
    const places = this.#places;
    set(this.#svg, { viewBox: `0 0 ${places.width} ${places.height}` });
    this.#svg.classList.toggle("sharded", plan.sharding !== undefined);
    const pairs = plan.sharding === undefined ? pairsOf(plan.servers) : [];
    this.#links = pairs.map((pair) => this.#makeLink(pair));
    this.#servers = places.servers.map((_, server) => this.#makeServer(server, plan.sharding !== undefined));
    this.#clients = [...places.clients.keys()].map((client) => this.#makeClient(client, clientName(plan, client)));

    // Shard groups have no links to each other, so the picture shows the routes of the clients instead.
    const routes = (plan.sharding === undefined ? [] : [...places.clients.values()]).flatMap((from) =>
      places.servers.map((to) => svg("line", { class: "route", x1: from.x, y1: from.y, x2: to.x, y2: to.y })),
    );
    this.#svg.replaceChildren(
      ...routes,
      ...this.#links.map(({ root }) => root),
      ...this.#clients.map(({ root }) => root),
      ...this.#servers.map(({ root }) => root),
      this.#dots.group,
    );
  }

  // ---- servers ------------------------------------------------------------------------------------------------------

  #makeServer(server: number, isShardGroup: boolean): ServerFigure {
    const { radius, servers } = this.#places;
    const { x, y } = servers[server]!;
    const timer = svg("circle", { class: "timer", r: radius + 9, pathLength: 100, transform: "rotate(-90)" });
    const body = svg("circle", { class: "body", r: radius });
    const crown = svg("path", {
      class: "crown",
      d: CROWN,
      transform: `translate(0 ${-radius - 2}) scale(${radius / 48})`,
    });
    const name = svg("text", { class: "name", y: -radius * 0.17, style: fontSize(radius * 0.7) }, `S${server}`);
    const term = svg("text", {
      class: "term",
      y: radius * 0.45,
      style: fontSize(Math.max(MIN_FONT_PX, radius * 0.36)),
    });
    const role = svg("text", { class: "role", y: isShardGroup ? -radius - 34 : radius + 30 });
    const detail = svg("text", { class: "detail", y: -radius - 15 });
    if (isShardGroup) {
      // The two lines above a shard group must fit into its column.
      const columnWidth = this.#places.width / servers.length;
      const size = Math.max(MIN_FONT_PX, Math.min(MAX_SHARD_FONT_PX, columnWidth / SHARD_LINE_EMS));
      for (const line of [role, detail]) set(line, { style: fontSize(size) });
    }

    const root = svg(
      "g",
      { class: "server", transform: `translate(${x} ${y})` },
      timer,
      body,
      crown,
      name,
      term,
      role,
      detail,
    );
    pressable(root, () => this.#press({ type: "server", server }, root));
    return { root, timer, body, crown, name, term, role, detail };
  }

  #updateServer(
    figure: ServerFigure,
    server: number,
    state: ServerState,
    standing: Standing,
    { ms, recording }: Moment,
  ): void {
    const { isPaused, isUp, role, term } = state;
    const isSlow = recording.conditions.isSlow(server, ms);
    const kind = activityOf(state);
    const voters = state.voters?.length ?? recording.plan.servers;
    const isCampaigning = role === RoleCode.precandidate || role === RoleCode.candidate;
    // A candidate has voted for itself, although the engine counts that vote only once it is on disk.
    const granted = new Set([...state.votes, ...(standing === "voter" ? [server] : [])]);
    const votes = isCampaigning && isUp ? `: ${granted.size} of ${voters} votes` : "";
    const label = `${kind === "follower" ? FOLLOWER_LABELS[standing] : kind}${votes}${isSlow && isUp ? ", slow" : ""}`;
    const fullTerm = termText(recording.plan, term);
    set(figure.root, {
      class: `server ${kind} ${standing}`,
      style: `--paint: ${isUp ? termPaint(term) : "var(--dim)"}`,
      "aria-label": `S${server}, ${label}, ${fullTerm}`,
    });

    const { isNarrow, radius, servers, width } = this.#places;
    // A long label, such as "ballot 3.1", would need too small a font, so it is abbreviated to "b3.1".
    const fits = !isNarrow && fullTerm.length <= "term 99".length;
    const termLabel = fits ? fullTerm : shortTermText(recording.plan, term);
    write(figure.term, termLabel);
    // Shrink the label until it fits into the circle.
    set(figure.term, { style: fontSize(Math.min(radius * 0.4, (radius * 2.7) / termLabel.length)) });
    // On a phone, the votes of neighbouring candidates would overlap. Their dashed outlines already show the role.
    const roleLabel = isNarrow ? label.replace(/^.*: /, "") : label;
    write(figure.role, roleLabel);
    // A label at the picture's edge moves inwards, so that it stays whole.
    const { x } = servers[server]!;
    const half = (roleLabel.length * ROLE_LETTER_PX) / 2;
    set(figure.role, { x: Math.max(half, Math.min(width - half, x)) - x });

    // The ring around the server shows how much of its election timeout is left.
    const mayCampaign = isUp && !isPaused && role !== RoleCode.leader && standing === "voter";
    const timeout = mayCampaign ? recording.conditions.timeoutAt(server, ms) : undefined;
    const longest = recording.plan.raft.electionTimeoutMaxMs ?? 1000;
    const left = timeout === undefined ? 0 : Math.max(0, Math.min(1, (timeout.toMs - ms) / longest));
    set(figure.timer, { "stroke-dasharray": `${(left * 100).toFixed(1)} 200`, opacity: left > 0 ? 1 : 0 });
  }

  // ---- links --------------------------------------------------------------------------------------------------------

  #makeLink(link: readonly [number, number]): LinkFigure {
    const [from, to] = link;
    const a = this.#places.of(from);
    const b = this.#places.of(to);
    const line = { x1: a.x, y1: a.y, x2: b.x, y2: b.y };
    const middle = `translate(${(a.x + b.x) / 2} ${(a.y + b.y) / 2})`;
    const { scale } = this.#places;
    const along = (Math.atan2(b.y - a.y, b.x - a.x) * 180) / Math.PI;
    const mark = (name: string, d: string, degrees: number): SVGElement =>
      svg("path", { class: name, d, transform: `${middle} rotate(${degrees}) scale(${scale})` });
    const root = svg(
      "g",
      {},
      svg("line", { class: "hit", ...line }),
      svg("line", { class: "wire", ...line }),
      mark("gap", GAP, along),
      // On a link that is cut one way, an arrow points to the server that receives nothing.
      mark("arrow forward", ARROW, along),
      mark("arrow back", ARROW, along + 180),
    );
    pressable(root, () => this.#press({ type: "link", link }, root));
    return { link, root };
  }

  #updateLink(root: SVGGElement, [a, b]: readonly [number, number], { conditions }: Recording, ms: number): void {
    const { cut, words } = describeLink(a, b, conditions.reaches(a, b, ms), conditions.reaches(b, a, ms));
    set(root, { class: `link ${cut}`, "aria-label": `Link between S${a} and S${b}${words}` });
  }

  // ---- clients ------------------------------------------------------------------------------------------------------

  #makeClient(client: number, name: string): ClientFigure {
    const { width, height } = clientBox;
    const { x, y } = this.#places.clients.get(client)!;
    const callLine = svg("text", { class: "call", y: 15 });
    const box = svg("rect", { x: -width / 2, y: -height / 2, width, height, rx: 12 });
    const root = svg(
      "g",
      { transform: `translate(${x} ${y})` },
      box,
      svg("text", { class: "who", y: -9 }, name),
      callLine,
    );
    return { client, root, callLine };
  }

  #updateClient({ callLine, client, root }: ClientFigure, { ms, speed, recording }: Moment): void {
    const { run } = recording.loaded;
    // In a record, client c has the number -1 - c.
    const operation = run.operations.findLast((each) => each.client === -1 - client && run.timeAt(each.invoked) <= ms);
    const returned = operation?.returned ?? null;
    const returnedMs = returned === null ? Infinity : run.timeAt(returned);

    if (operation === undefined || ms - returnedMs >= answerVisibleMs(speed)) {
      set(root, { class: "client " });
      write(callLine, "");
    } else if (returnedMs > ms) {
      set(root, { class: "client waits" });
      write(callLine, shorten(`${callText(operation)} ?`));
    } else {
      // The client has a result. Unless that is "ok", it cannot be sure whether the call took effect.
      set(root, { class: operation.outcome === "ok" ? "client answered" : "client answered unsure" });
      write(callLine, shorten(resultText(operation)));
    }
  }
}

/** Returns each pair of servers once, the lower number first. */
function pairsOf(servers: number): [number, number][] {
  const pairs: [number, number][] = [];
  for (let a = 0; a < servers; a++) {
    for (let b = a + 1; b < servers; b++) pairs.push([a, b]);
  }
  return pairs;
}

function activityOf({ isUp, isPaused, role }: ServerState): string {
  if (!isUp) return "down";
  return isPaused ? "asleep" : roleName(role);
}

/** Returns a link's CSS classes and the end of its label. The classes name the cut direction: "forward" is a to b. */
function describeLink(a: number, b: number, aReachesB: boolean, bReachesA: boolean): { cut: string; words: string } {
  if (aReachesB && bReachesA) return { cut: "", words: "" };
  if (aReachesB) return { cut: "cut back", words: `, S${b} cannot reach S${a}` };
  if (bReachesA) return { cut: "cut forward", words: `, S${a} cannot reach S${b}` };
  return { cut: "cut both", words: ", cut" };
}

/**
 * Returns the simulated time for which a reply stays visible. In slow motion that time is shortened, or the reply would
 * stay on the screen for too long.
 */
function answerVisibleMs(speed: number): number {
  return Math.max(ANSWER_MS * Math.min(1, speed / SLOW_MOTION), MIN_ANSWER_MS);
}

function callText(operation: Operation): string {
  const { argument, name, key } = operation;
  if (isRead(operation)) return key;
  if (name === "delete") return `delete ${key}`;
  return `${key}${name === "append" ? "+" : "="}${unquote(argument)}`;
}

function resultText(operation: Operation): string {
  if (operation.outcome !== "ok") return `${callText(operation)} ✕`;
  if (isRead(operation)) return `${operation.key} is ${unquote(operation.answer)}`;
  return `${callText(operation)} ✓`;
}

const fontSize = (px: number): string => `font-size: ${px.toFixed(1)}px`;
const shorten = (text: string): string => (text.length > 13 ? `${text.slice(0, 12)}…` : text);
