// The visualizer's animated view (the "stage"). It connects the simulation (play-session.ts), the playback clock
// (player.ts), the drawing (picture.ts) and the controls.
//
// - A source says what to simulate: a lesson, a given plan, or an endless run that grows while the user watches.
// - A recording is the result of simulating a source with the user's interventions. The view plays it back.
// - A scene is a source, those interventions and a moment. The address, which is the URL's fragment, encodes a scene.

import type { Action, Link, Plan } from "../../../sweep/index.js";
import { button, byId, el, fill } from "../dom.js";
import { action, listenToKeys } from "../keys.js";
import type { Message } from "../run.js";
import type { Loaded } from "../scene.js";
import { say } from "../toast.js";
import { addressOf, readAddress, type Lessons, type Scene } from "./address.js";
import { listenToOperationForm } from "./ask-form.js";
import { Guide } from "./guide.js";
import { showLegend } from "./legend.js";
import { Menu } from "./menu.js";
import { Panel } from "./panel.js";
import { Picture } from "./picture.js";
import { Player, speedText } from "./player.js";
import { PlaySession } from "./play-session.js";
import { FIRST_SOURCE, SIZES, type Endless, type Source } from "./source.js";
import type { Moment, Recording } from "./recording.js";
import { firstElectionMs } from "./story.js";

/** An endless simulation opens this long before its first election. */
const BEFORE_MS = 150;
/** Minimum time for which a sentence is shown, unless the user steps. */
const READING_MS = 900;
/** From this playback speed on, only the major events are narrated. */
const HIGH_SPEED = 0.25;
/** The URL is updated once the view has rested this long. */
const ADDRESS_MS = 250;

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
  readonly #narration = byId("narration");
  readonly #help = byId("stage-help") as HTMLDialogElement;
  readonly #lessonList = byId("stage-lessons") as HTMLDialogElement;
  #guide: Guide | null = null;
  /** Whether the next frame must redraw, even while playback is paused. */
  #needsRedraw = true;
  /** The real time at which the narration last changed. */
  #spokenAt = 0;
  /** The address that was last written. It is empty for a given plan, which no address encodes. */
  #address = "";
  #addressTimer = 0;

  /** `toTimeline` is called to show the same moment in the timeline view. */
  constructor(lessons: Lessons, toTimeline: (recording: Recording, event: number) => void) {
    this.#lessons = lessons;
    const onNewRecording = (): void => {
      // The player's current event is an index into the old recording.
      this.#player.forgetEvent();
      this.#needsRedraw = true;
    };
    this.#session = new PlaySession(FIRST_SOURCE, onNewRecording);
    this.#menu = new Menu((actions, message) => void this.#act(actions, message));
    this.#picture = new Picture((target, at) => {
      const moment = this.#moment();
      if (moment === null) return;
      this.#pause();
      this.#menu.open(target, at, moment);
    });

    const countClients = (): number => this.#session.recording?.plan.clients.length ?? 0;
    listenToOperationForm((operation) => void this.#act([operation], null), countClients);
    this.#player.nextStop = () => this.#guide?.nextStop ?? null;
    this.#player.onStop = () => this.#guide?.arrive();

    const switchToTimeline = (): void => {
      const moment = this.#moment();
      if (moment === null) return;
      this.#pause();
      toTimeline(moment.recording, moment.event);
    };
    this.#bindControls(switchToTimeline);
    showLegend(byId("stage-legend"));
    requestAnimationFrame(this.#frame);
  }

  // ---- scenes -------------------------------------------------------------------------------------------------------

  /** Opens the simulation that a URL describes, or the default one if the URL is invalid. */
  async openAddress(hash: string): Promise<void> {
    if (hash === this.#address && hash !== "") return;
    try {
      await this.open(readAddress(hash, this.#lessons));
    } catch (error) {
      say(`This address cannot be shown: ${(error as Error).message}`);
      await this.open({ source: FIRST_SOURCE, interventions: [], ms: null });
    }
  }

  async open({ interventions, ms, source }: Scene): Promise<void> {
    this.#leaveLesson();
    this.#player.isPlaying = false;
    await this.#session.open(source, interventions, ms ?? 0);
    const recording = this.#session.recording as Recording;
    const defaultMs = source.type === "endless" ? firstElectionMs(recording.story) - BEFORE_MS : 0;
    this.#player.goTo(ms ?? defaultMs);

    if (source.type === "lesson" && interventions.length === 0) this.#teach(source.lesson, recording);
    this.#showSource(source);
    // Stay paused if the link names a moment, or if the lesson begins with a stop.
    if (ms === null && this.#guide?.isAtStop !== true) this.#play();
    this.#refresh();
  }

  /** Shows an event of a run. If that is not the current recording, the run's plan is simulated first. */
  async showEvent(loaded: Loaded, plan: Plan, event: number): Promise<void> {
    const ms = loaded.run.timeAt(event);
    if (loaded !== this.#session.recording?.loaded) {
      const { interventions } = plan;
      return this.open({ source: { type: "plan", plan }, interventions, ms });
    }
    this.#player.goTo(ms, event);
    this.#afterJump();
  }

  #teach(lesson: Extract<Source, { type: "lesson" }>["lesson"], recording: Recording): void {
    const end = (): void => {
      this.#leaveLesson();
      this.#openLessons();
    };
    this.#guide = new Guide(lesson, recording, () => this.#play(), end);
    this.#guide.follow(this.#player.ms);
  }

  #leaveLesson(): void {
    this.#guide?.leave();
    this.#guide = null;
    this.#needsRedraw = true;
  }

  #openEndless(change: Partial<Endless>): void {
    const { source } = this.#session;
    const endless = source.type === "endless" ? source : FIRST_SOURCE;
    void this.open({ source: { ...endless, ...change }, interventions: [], ms: null });
  }

  #showSource(source: Source): void {
    const { engine = "raft", members, servers } = (this.#session.recording as Recording).plan;
    (byId("stage-engine") as HTMLSelectElement).value = engine;
    const size = byId("stage-size") as HTMLSelectElement;
    const shown = members === undefined ? String(servers) : `${members.first} of ${servers}`;
    fill(size, ...[...new Set([...SIZES, shown])].map((value) => el("option", { value }, `${value} servers`)));
    size.value = shown;

    const algorithm = engine === "raft" ? "Raft" : "Multi-Paxos";
    document.title = `${source.type === "lesson" ? source.lesson.title : algorithm} · kvraft`;
  }

  // ---- what people do -----------------------------------------------------------------------------------------------

  /**
   * Reruns the simulation with the user's actions at the current moment. For a `message` in flight there is only one
   * action, which drops, delays or duplicates it.
   */
  async #act(actions: readonly Action[], message: Message | null): Promise<void> {
    const moment = this.#moment();
    if (moment === null || actions.length === 0) return;
    try {
      if (message === null) {
        await this.#session.act(moment.event, actions);
      } else {
        await this.#session.divert(moment.event, message.sent, actions[0] as Action);
      }
      // The lesson's captions no longer match the changed run.
      this.#leaveLesson();
      this.#play();
    } catch (error) {
      say(`That cannot be done: ${(error as Error).message}`);
    }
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
    if (this.#session.canUndo) {
      await this.#session.undo();
    } else {
      say("You have done nothing yet.");
    }
  }

  async #share(): Promise<void> {
    this.#pause();
    this.#writeAddress();
    if (this.#address === "") return say("This run is in no address; send the file.");
    try {
      await navigator.clipboard.writeText(location.href);
      say("The link is in the clipboard.");
    } catch {
      say("Copy the address of this page: it leads here.");
    }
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
    const lessons = Object.entries(this.#lessons);
    const open = (name: string) => (): void => {
      this.#lessonList.close();
      const lesson = this.#lessons[name];
      if (lesson) void this.open({ source: { type: "lesson", name, lesson }, interventions: [], ms: null });
    };
    const items = lessons.map(([name, { summary, title }]) =>
      el("li", {}, el("button", { click: open(name) }, el("b", {}, title), el("span", {}, summary))),
    );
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
    this.#refresh();
  }

  #step(direction: 1 | -1): void {
    const { recording } = this.#session;
    if (recording === null) return;
    if (!this.#player.step(recording, direction)) say(direction > 0 ? "Nothing more happens." : "This is the start.");
    this.#afterJump();
  }

  #goTo(ms: number): void {
    this.#player.goTo(ms);
    this.#afterJump();
  }

  /** Pauses at the moment to which the user has jumped, and brings the lesson and the narration there. */
  #afterJump(): void {
    this.#pause();
    this.#guide?.follow(this.#player.ms);
    this.#spokenAt = 0;
  }

  /** Schedules a redraw and an update of the URL. */
  #refresh(): void {
    this.#needsRedraw = true;
    clearTimeout(this.#addressTimer);
    this.#addressTimer = window.setTimeout(() => this.#writeAddress(), ADDRESS_MS);
  }

  #writeAddress(): void {
    if (this.#root.hidden || this.#player.isPlaying) return;
    const { interventions, source } = this.#session;
    this.#address = addressOf({ source, interventions, ms: this.#player.ms });
    if (this.#address !== "") history.replaceState(null, "", this.#address);
  }

  #moment(): Moment | null {
    const { recording } = this.#session;
    const { ms, speed } = this.#player;
    return recording && { recording, ms, speed, event: this.#player.eventIn(recording) };
  }

  readonly #frame = (nowMs: number): void => {
    requestAnimationFrame(this.#frame);
    const { recording } = this.#session;
    if (recording === null || this.#root.hidden) return;
    const wasPlaying = this.#player.isPlaying;
    this.#player.frame(recording, nowMs);
    if (!wasPlaying && !this.#needsRedraw) return;

    this.#needsRedraw = false;
    // The player may have paused by itself, as it does at a lesson's stop.
    if (wasPlaying && !this.#player.isPlaying) this.#refresh();
    void this.#session.keepGoing(this.#player.ms, this.#player.speed);
    this.#draw(this.#moment() as Moment, nowMs);
  };

  #draw(moment: Moment, nowMs: number): void {
    const { ms, speed, recording } = moment;
    const { isPlaying } = this.#player;
    this.#picture.show(moment, this.#guide !== null);
    this.#panel.show(moment);
    this.#narrate(moment, nowMs);

    // The scrubber covers the plan's phase of faults and operations, and not the final checks that follow it.
    this.#scrubber.max = String(Math.ceil(recording.plan.chaosMs));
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
    const text = told?.text ?? "";
    if (text === this.#narration.textContent) return;
    if (this.#player.isPlaying && nowMs - this.#spokenAt < READING_MS) return;
    this.#spokenAt = nowMs;
    this.#narration.textContent = text;
  }
}
