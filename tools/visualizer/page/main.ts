// The browser entry point of the visualizer. The page embeds either a recorded run, which opens in the timeline view
// (`Inspector`), or lessons, which open in the animated view (`Stage`).

import type { RunRecord } from "../../../sim/internal.js";
import type { StageContent } from "../index.js";
import { cancelAddress, readAddress, type Address, type ForkAddress, type Lessons } from "./address.js";
import { load } from "./app.js";
import { byId } from "./dom.js";
import { Inspector } from "./inspector.js";
import type { Loaded } from "./scene.js";
import { Recording } from "./stage/recording.js";
import type { Source } from "./stage/source.js";
import { Stage } from "./stage/stage.js";
import { defineColors } from "./theme.js";
import { say } from "./toast.js";

const content = JSON.parse(byId("record").textContent || '{ "lessons": {} }') as RunRecord | StageContent;
const lessons: Lessons = "lessons" in content ? content.lessons : {};
const recorded: Source | undefined = "lessons" in content ? undefined : { type: "recorded", loaded: load(content) };
const firstLesson = "lessons" in content ? content.first : undefined;

// One view is visible at a time, and switching keeps the moment.
const stage = new Stage(lessons, (...moment) => void toTimeline(...moment));
let inspector: Inspector | undefined;
/** The fork that the timeline view had when the user left it. */
let keptFork: ForkAddress | undefined;

function bringToFront(view: "stage" | "inspector"): void {
  for (const id of ["stage", "inspector"]) byId(id).hidden = id !== view;
}

/** Brings the timeline view to the front. The first run that it shows decides which controls it has. */
function inspect(first: Loaded): Inspector {
  bringToFront("inspector");
  inspector ??= new Inspector(first, (source, loaded, event, fork) => {
    keptFork = fork;
    bringToFront("stage");
    void stage.showEvent(source, loaded, event, fork);
  });
  return inspector;
}

/** Switches to the timeline view. A fork that came from a link is simulated first, because the view lacks it. */
async function toTimeline(source: Source, loaded: Loaded, event: number, fork?: ForkAddress): Promise<void> {
  const report = (error: Error): void => say(`The fork cannot be shown: ${error.message}`);
  if (fork !== undefined && fork !== keptFork) await show({ ...fork, source, view: "timeline" }).catch(report);
  await inspect(loaded).showEvent(source, loaded, event);
}

async function show(address: Address): Promise<void> {
  const { source, interventions, length, view } = address;
  if (view !== "timeline") {
    bringToFront("stage");
    return stage.open(address);
  }
  const isAsRecorded = source.type === "recorded" && length === undefined;
  const { loaded } = isAsRecorded ? source : await Recording.record(source, length ?? 0, interventions);
  await inspect(loaded).open(loaded, address);
}

/** Opens what an address describes, or the page's default if the address is invalid. */
async function open(hash: string): Promise<void> {
  cancelAddress();
  // An open dialog or menu is about the run that was shown before.
  document.querySelector<HTMLDialogElement>("dialog[open]")?.close();
  document.querySelector<HTMLElement>(":popover-open")?.hidePopover();
  try {
    await show(readAddress(hash, lessons, recorded));
  } catch (error) {
    say(`This address cannot be shown: ${(error as Error).message}`);
    await show(readAddress("", lessons, recorded));
  }
}

defineColors(document.documentElement);
// Addresses open one after another, so that a slow simulation cannot replace a later one.
let opening = open(location.hash || (firstLesson === undefined ? "" : `#lesson=${firstLesson}`));
window.addEventListener("hashchange", ({ newURL }) => {
  opening = opening.then(() => open(new URL(newURL).hash));
});
