// The visualizer's animated view (the "stage"). It connects the simulation (play-session.ts), the playback clock
// (player.ts), the drawing (picture.ts) and the controls.
//
// - A source says what to simulate: a lesson, a recorded run, or an endless run.
// - A recording is the result of simulating a source with the user's interventions. The view plays it back, and extends
//   it while the user watches.
// - An address, which is the URL's fragment, encodes a source, those interventions and a moment.

import type { Action, Link } from "../../../sweep/index.js";
import { writeAddress, writeAddressSoon, type Address, type ForkAddress, type Lessons } from "../address.js";
import { button, byId, copyText, el, fill } from "../dom.js";
import { action, listenToKeys } from "../keys.js";
import type { Message } from "../run.js";
import type { Loaded } from "../scene.js";
import { say } from "../toast.js";
import { listenToOperationForm } from "./ask-form.js";
import { Guide } from "./guide.js";
import { showLegend } from "./legend.js";
import { Menu } from "./menu.js";
import { Panel } from "./panel.js";
import { Picture } from "./picture.js";
import { Player, speedText } from "./player.js";
import { PlaySession } from "./play-session.js";
import { FIRST_SOURCE, lastPlayedMs, SIZES, titleOf, type Endless, type Source } from "./source.js";
import type { Moment, Recording } from "./recording.js";
import { firstElectionMs } from "./story.js";

/** An endless simulation opens this long before its first election. */
const BEFORE_MS = 150;
/** Minimum time for which a sentence is shown, unless the user steps. */
const READING_MS = 900;
/** From this playback speed on, only the major events are narrated. */
const HIGH_SPEED = 0.25;

const CHANGING_TEXT = "Running again with your change …";

/** Shows an event of a run in the other view. */
export type SwitchView = (source: Source, loaded: Loaded, event: number, fork: ForkAddress | undefined) => void;

/** Shows a simulation that the user can watch, pause and change. */
export class Stage {
  readonly #root = byId("stage");
  readonly #lessons: Lessons;
  readonly #player = new Player();
  readonly #session: PlaySession;
  readonly #picture: Picture;
  readonly #panel = new Panel();
  readonly #menu: Menu;
  readonly #scrubber = byId("stage-scrubber") as HTMLInputElement;
  readonly #askButton = byId("stage-ask").querySelector("button") as HTMLButtonElement;
  readonly #narration = byId("narration");
  readonly #help = byId("stage-help") as HTMLDialogElement;
  readonly #lessonList = byId("stage-lessons") as HTMLDialogElement;
  #guide: Guide | null = null;
  /** Whether the user has closed the lesson. An action only hides it, until that action is undone. */
  #isLessonClosed = false;
  /** The timeline view's fork, which this view only keeps in its address. */
  #timeline: ForkAddress | undefined;
  /** Whether the next frame must redraw, even while playback is paused. */
  #needsRedraw = true;
  /** The real time at which the narration last changed. */
  #spokenAt = 0;

  /** `toTimeline` is called to show the same moment in the timeline view. */
  constructor(lessons: Lessons, toTimeline: SwitchView) {
    this.#lessons = lessons;
    this.#session = new PlaySession(FIRST_SOURCE, () => (this.#needsRedraw = true));
    this.#menu = new Menu((actions, message) => void this.#act(actions, message));
    this.#picture = new Picture((target, at) => {
      const moment = this.#moment();
      if (moment === null) return;
      this.#pause();
      this.#menu.open(target, at, moment);
    });

    const countClients = (): number => this.#session.recording?.plan.clients.length ?? 0;
    listenToOperationForm((operation) => {
      // A second click, before the first has had its effect, must not write twice.
      if (!this.#session.isPending(operation)) void this.#act([operation], null);
    }, countClients);
    this.#player.stops = () => this.#guide?.stops ?? [];
    this.#player.nextStop = () => this.#guide?.nextStop ?? null;
    this.#player.onStop = (stop) => this.#guide?.arrive(stop);

    const switchToTimeline = (): void => {
      const moment = this.#moment();
      if (moment === null) return;
      this.#pause();
      toTimeline(this.#session.source, moment.recording.loaded, moment.event, this.#timeline);
    };
    this.#bindControls(switchToTimeline);
    showLegend(byId("stage-legend"));
    requestAnimationFrame(this.#frame);
  }

  // ---- scenes -------------------------------------------------------------------------------------------------------

  async open(address: Address): Promise<void> {
    const { source, interventions, ms, event, guide } = address;
    this.#timeline = address.timeline;
    this.#leaveLesson();
    this.#isLessonClosed = guide === "off";
    this.#player.isPlaying = false;
    const recording = await this.#session.open(source, interventions, ms ?? 0);
    if (recording === null) return;
    const defaultMs = source.type === "endless" ? firstElectionMs(recording.story) - BEFORE_MS : 0;
    this.#player.goTo(ms ?? defaultMs, event);

    this.#teach();
    this.#showSource(source, recording);
    this.#spokenAt = 0;
    // Stay paused if the link names a moment, or if the lesson begins with a stop.
    if (ms === undefined && this.#guide?.isAtStop !== true) this.#play();
    writeAddress(address);
  }

  /** Shows an event of a run of `source`. If that is not the current recording, the run is simulated first. */
  async showEvent(source: Source, loaded: Loaded, event: number, timeline: ForkAddress | undefined): Promise<void> {
    const ms = loaded.run.timeAt(event);
    if (loaded !== this.#session.recording?.loaded) {
      return this.open({ source, interventions: loaded.run.plan?.interventions, ms, event, timeline });
    }
    this.#timeline = timeline;
    this.#player.goTo(ms, event);
    this.#afterJump();
  }

  /** Shows the lesson's panel, unless the user has closed it, or has changed the run that its captions describe. */
  #teach(): void {
    const { source, recording, interventions, isChanging } = this.#session;
    if (source.type !== "lesson" || recording === null) return;
    if (this.#isLessonClosed || interventions.length > 0 || isChanging) return;
    const end = (): void => {
      this.#isLessonClosed = true;
      this.#leaveLesson();
      this.#openLessons();
    };
    this.#guide = new Guide(source.lesson, recording, () => this.#play(), end);
    this.#guide.follow(this.#player.ms, this.#player.eventIn(recording));
  }

  #leaveLesson(): void {
    this.#guide?.leave();
    this.#guide = null;
    this.#needsRedraw = true;
  }

  #openEndless(change: Partial<Endless>): void {
    const { source } = this.#session;
    const endless = source.type === "endless" ? source : FIRST_SOURCE;
    void this.open({ source: { ...endless, ...change } });
  }

  #showSource(source: Source, { plan }: Recording): void {
    const { engine = "raft", members, servers } = plan;
    (byId("stage-engine") as HTMLSelectElement).value = engine;
    const size = byId("stage-size") as HTMLSelectElement;
    const shown = members === undefined ? String(servers) : `${members.first} of ${servers}`;
    fill(size, ...[...new Set([...SIZES, shown])].map((value) => el("option", { value }, `${value} servers`)));
    size.value = shown;
    document.title = `${titleOf(source)} · kvraft`;
  }

  // ---- what people do -----------------------------------------------------------------------------------------------

  /**
   * Reruns the simulation with the user's actions at the current moment. For a `message` in flight there is only one
   * action, which drops, delays or duplicates it.
   */
  async #act(actions: readonly Action[], message: Message | null): Promise<void> {
    const moment = this.#moment();
    if (moment === null || actions.length === 0) return;
    const { source } = this.#session;
    this.#leaveLesson();
    this.#player.isPlaying = false;
    try {
      if (message === null) {
        await this.#session.act(moment, actions);
      } else {
        await this.#session.divert(moment, message.sent, actions[0] as Action);
      }
      // The user may have opened another run meanwhile.
      if (source !== this.#session.source) return;
      this.#play();
    } catch (error) {
      say(`That cannot be done: ${(error as Error).message}`);
    }
    this.#afterChange();
  }

  #afterChange(): void {
    // The player's current event is an index into the old recording.
    this.#player.goTo(this.#player.ms);
    this.#spokenAt = 0;
    this.#teach();
    this.#writeAddress(writeAddress);
  }

  #healAll(): void {
    const moment = this.#moment();
    if (moment === null) return;
    const { ms, recording } = moment;
    const servers = Array.from({ length: recording.plan.servers }, (_, server) => server);
    const states = recording.loaded.states.at(moment.event);
    const links = servers.flatMap((from) => servers.map((to): Link => [from, to]));
    const cut = links.filter(([from, to]) => !recording.conditions.reaches(from, to, ms));
    const actions: Action[] = cut.length > 0 ? [{ type: "heal", links: cut }] : [];
    for (const server of servers) {
      if (states[server]?.isUp !== true) actions.push({ type: "restart", server });
      if (recording.conditions.isSlow(server, ms)) actions.push({ type: "slow", server, byMs: 0 });
    }
    if (actions.length === 0) say("All is well already.");
    void this.#act(actions, null);
  }

  #bindControls(switchToTimeline: () => void): void {
    const step = (direction: 1 | -1) => (): void => this.#step(direction);
    const speed = (by: number) => (): void => {
      this.#player.changeSpeed(by);
      this.#needsRedraw = true;
    };
    listenToKeys(this.#root, byId("stage-keys"), [
      [
        action("Space", "play or pause", () => (this.#player.isPlaying ? this.#pause() : this.#play())),
        action("ArrowRight", "next thing that happens", step(1)),
        action("ArrowLeft", "back to the one before", step(-1)),
        action("Home", "back to the start", () => this.#goTo(0)),
        action("+ =", "faster", speed(1)),
        action("-", "slower", speed(-1)),
      ],
      [
        action("h", "heal all links, start all servers", () => this.#healAll()),
        action("u", "undo what you did last", () => void this.#undo()),
        action("n", "new run with another seed", () => this.#openEndless({ seed: this.#nextSeed() })),
        action("l", "lessons", () => this.#openLessons()),
        action("s", "copy a link to this very moment", () => void this.#share()),
        action("v", "why the answers are correct", () => this.#explain()),
        action("t", "the same moment on the timeline", switchToTimeline),
        action("?", "this page", () => this.#help.showModal()),
      ],
    ]);

    const engine = byId("stage-engine") as HTMLSelectElement;
    engine.addEventListener("change", () => this.#openEndless({ engine: engine.value as Endless["engine"] }));
    const size = byId("stage-size") as HTMLSelectElement;
    size.addEventListener("change", () => {
      // The value is "SERVERS" or "MEMBERS of SERVERS".
      const numbers = size.value.split(" of ").map(Number);
      const servers = numbers.at(-1) ?? 0;
      const members = numbers.length > 1 ? numbers[0] : undefined;
      this.#openEndless({ servers, members });
    });
    this.#scrubber.addEventListener("input", () => this.#goTo(Number(this.#scrubber.value)));
    new ResizeObserver(() => (this.#needsRedraw = true)).observe(this.#root);
  }

  #nextSeed(): number {
    const { source } = this.#session;
    return source.type === "endless" ? source.seed + 1 : FIRST_SOURCE.seed;
  }

  async #undo(): Promise<void> {
    this.#needsRedraw = true;
    if (await this.#session.undo()) {
      this.#afterChange();
    } else {
      say("There is nothing to undo.");
    }
  }

  async #share(): Promise<void> {
    this.#pause();
    this.#writeAddress(writeAddress);
    const isCopied = await copyText(location.href);
    say(isCopied ? "The link is in the clipboard." : "Copy the address of this page: it leads here.");
  }

  #explain(): void {
    const moment = this.#moment();
    if (moment === null) return;
    const { long, short } = moment.recording.verdictAt(moment.ms);
    const dialog = byId("stage-verdict-text") as HTMLDialogElement;
    const how =
      "Everything that clients have asked and been told so far was judged: an order must exist in which one single " +
      "server would have given the same answers (linearizability).";
    fill(
      dialog,
      el("h2", {}, short),
      el("p", {}, how),
      el("pre", {}, long),
      button("Close", () => dialog.close()),
    );
    dialog.showModal();
  }

  #openLessons(): void {
    const open = (source: Source) => (): void => {
      this.#lessonList.close();
      void this.open({ source });
    };
    const items = Object.entries(this.#lessons).map(([name, lesson]) => {
      const click = open({ type: "lesson", name, lesson });
      return el("li", {}, el("button", { click }, el("b", {}, lesson.title), el("span", {}, lesson.summary)));
    });
    fill(
      this.#lessonList,
      el("h2", {}, "Lessons"),
      items.length === 0 ? el("p", {}, "This page was made without lessons.") : el("ol", {}, ...items),
      button("Close", () => this.#lessonList.close()),
    );
    this.#pause();
    this.#lessonList.showModal();
  }

  // ---- time ---------------------------------------------------------------------------------------------------------

  #play(): void {
    this.#player.isPlaying = true;
    this.#needsRedraw = true;
  }

  #pause(): void {
    this.#player.isPlaying = false;
    this.#needsRedraw = true;
    this.#writeAddress(writeAddressSoon);
  }

  #step(direction: 1 | -1): void {
    const { recording } = this.#session;
    if (recording === null) return;
    if (!this.#player.step(recording, direction)) say(direction > 0 ? "Nothing more happens." : "This is the start.");
    this.#afterJump();
  }

  #goTo(ms: number): void {
    const { recording, source } = this.#session;
    this.#player.goTo(recording === null ? ms : Math.min(ms, lastPlayedMs(source, recording.plan)));
    this.#afterJump();
  }

  /** Pauses at the moment to which the user has jumped, and brings the lesson and the narration there. */
  #afterJump(): void {
    this.#pause();
    const moment = this.#moment();
    if (moment !== null) this.#guide?.follow(moment.ms, moment.event);
    this.#spokenAt = 0;
  }

  #writeAddress(write: (address: Address) => void): void {
    const moment = this.#moment();
    if (moment === null) return;
    const { interventions, source } = this.#session;
    const guide = source.type === "lesson" && this.#guide === null ? "off" : undefined;
    write({ source, interventions, ms: moment.ms, event: moment.event, guide, timeline: this.#timeline });
  }

  #moment(): Moment | null {
    const { recording } = this.#session;
    const { ms, speed } = this.#player;
    return recording && { recording, ms, speed, event: this.#player.eventIn(recording) };
  }

  readonly #frame = (nowMs: number): void => {
    requestAnimationFrame(this.#frame);
    const { recording } = this.#session;
    // While a run is being opened, it has no moment at which a request could be sent.
    this.#askButton.disabled = recording === null;
    if (recording === null || this.#root.hidden) return;
    // The old run must not play on past a change.
    const wasPlaying = this.#player.isPlaying && !this.#session.isChanging;
    if (!this.#session.isChanging) this.#player.frame(recording, nowMs);
    if (!wasPlaying && !this.#needsRedraw) return;

    if (wasPlaying && this.#session.source.type === "recorded" && this.#player.ms >= recording.plan.chaosMs) {
      this.#player.isPlaying = false;
      say("The recorded run ends here.");
    }
    // The player may have paused by itself, as it does at a lesson's stop.
    if (wasPlaying && !this.#player.isPlaying) this.#pause();
    this.#needsRedraw = false;
    const moment = this.#moment() as Moment;
    if (!this.#guide?.nextStop) {
      // A caption stays until the next stop, but the last one only until playback leaves it.
      this.#guide?.follow(moment.ms, moment.event);
      // The first recording of a lesson reaches all its stops, so it is extended only after them.
      void this.#session.keepGoing(moment.ms, wasPlaying ? moment.speed : 0);
    }
    this.#draw(moment, nowMs);
  };

  #draw(moment: Moment, nowMs: number): void {
    const { ms, speed, recording } = moment;
    const { isPlaying } = this.#player;
    this.#picture.show(moment, /* isLesson */ this.#guide?.isOver === false);
    this.#panel.show(moment);
    this.#narrate(moment, nowMs);

    // The scrubber covers the plan's phase of faults and operations, and not the final checks that follow it.
    this.#scrubber.max = String(Math.ceil(Math.max(ms, this.#guide?.lengthMs ?? recording.plan.chaosMs)));
    this.#scrubber.value = String(ms);
    this.#scrubber.setAttribute("aria-valuetext", `${(ms / 1000).toFixed(2)} seconds`);
    byId("stage-time").textContent = `${(ms / 1000).toFixed(2)} s`;
    byId("stage-speed").textContent = speedText(speed);
    const play = byId("stage-play");
    play.textContent = isPlaying ? "❚❚" : "▶";
    play.setAttribute("aria-label", isPlaying ? "Pause" : "Play");

    const { isGood, short } = recording.verdictAt(ms);
    const verdict = byId("stage-verdict");
    verdict.className = isGood ? "good" : "broken";
    const text = `${isGood ? "✓" : "✕"} ${short}`;
    if (verdict.textContent !== text) verdict.textContent = text;
  }

  /**
   * Shows the narration for a moment. At high speeds only elections and faults are narrated, so that the text stays
   * readable.
   */
  #narrate({ event, speed, recording }: Moment, nowMs: number): void {
    const isFast = this.#player.isPlaying && speed >= HIGH_SPEED;
    const told = recording.story.findLast((each) => each.event <= event && (!isFast || each.isMajor));
    const { isChanging } = this.#session;
    const text = isChanging ? CHANGING_TEXT : (told?.text ?? "");
    if (text === this.#narration.textContent) return;
    if (this.#player.isPlaying && !isChanging && nowMs - this.#spokenAt < READING_MS) return;
    this.#spokenAt = nowMs;
    this.#narration.textContent = text;
  }
}
