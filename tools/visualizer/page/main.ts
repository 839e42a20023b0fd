// The browser entry point of the visualizer. The page embeds either a recorded run, which opens in the timeline view
// (`Inspector`), or lessons, which open in the animated view (`Stage`).

import type { RunRecord } from "../../../sim/internal.js";
import type { StageContent } from "../index.js";
import { load } from "./app.js";
import { byId } from "./dom.js";
import { planOf } from "./fork/fork.js";
import { Inspector } from "./inspector.js";
import type { Loaded } from "./scene.js";
import type { Lessons } from "./stage/address.js";
import { Stage } from "./stage/stage.js";
import { defineColors } from "./theme.js";
import { say } from "./toast.js";

/** The page's two views. One is visible at a time, and switching keeps the moment. */
class Page {
  readonly #stage: Stage;
  #inspector: Inspector | null = null;

  constructor(lessons: Lessons) {
    // The callback opens an event in the timeline view.
    this.#stage = new Stage(lessons, (recording, event) => {
      this.#front("inspector");
      if (this.#inspector === null) this.#inspector = this.#makeInspector(recording.loaded);
      this.#inspector.show(recording.loaded, event);
    });
  }

  openRun(record: RunRecord): void {
    this.#front("inspector");
    this.#inspector = this.#makeInspector(load(record));
    this.#inspector.followAddress();
    for (const id of ["to-stage", "to-fork"]) byId(id).hidden = planOf(record) === null;
  }

  openStage(first: string): void {
    this.#front("stage");
    const open = (hash: string): void => void this.#stage.openAddress(hash);
    window.addEventListener("hashchange", () => open(location.hash));
    open(location.hash || first);
  }

  #makeInspector(loaded: Loaded): Inspector {
    return new Inspector(loaded, (shown, event) => {
      const plan = planOf(shown.run.record);
      if (plan === null) return say("This run was only written down, and cannot be played.");
      this.#front("stage");
      void this.#stage.showEvent(shown, plan, event);
    });
  }

  #front(view: "stage" | "inspector"): void {
    for (const id of ["stage", "inspector"]) byId(id).hidden = id !== view;
  }
}

defineColors(document.documentElement);
const content = JSON.parse(byId("record").textContent || '{ "lessons": {} }') as RunRecord | StageContent;
const page = new Page("lessons" in content ? content.lessons : {});
if ("lessons" in content) {
  page.openStage(content.first === undefined ? "" : `#lesson=${content.first}`);
} else {
  page.openRun(content);
}
