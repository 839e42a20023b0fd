// Runs the demo from start to end: it makes the plan of faults and calls (plan.ts), simulates it with a live display,
// and prints the summary and the command that repeats the run.

import { InvalidArgumentError, shellWord } from "../../runtime/index.js";
import { narrateCalls, planOfScript, recordPlan } from "../visualizer/index.js";
import { toJsonLines, type HistoryEvent } from "../../sim/internal.js";
import { TRANSIENT_FAULTS, runPlan, type Plan } from "../sweep/index.js";
import { lastScreen, NEXT } from "./ending.js";
import { EventLog } from "./event-log.js";
import { Display, type Outside } from "./display.js";
import { formatKeys, KeyControls, type KeyPress } from "./key-controls.js";
import { DEFAULT_FAULTS, DEFAULTS, UsageExit, type DemoOptions } from "./options.js";
import { aimPartition, planOf } from "./plan.js";
import { summarize } from "./summary.js";

/** Runs the demo and prints its summary. Resolves to the exit code: 0, or 1 if an invariant was violated. */
export async function runDemo(options: DemoOptions, outside: Outside): Promise<number> {
  const { seed, script, history: historyFile, inspect } = options;
  const plan = script === undefined ? await aimPartition(planOf(options)) : await scriptedPlan(script, seed);
  // A plan always gives the same run, so a rehearsal tells what will become of each call.
  const eventLog = new EventLog(script && narrateCalls((await recordPlan(plan)).record, script.clients));
  if (script === undefined) eventLog.follow(options.clients);
  const controls = new KeyControls();
  const display = new Display(options, outside, eventLog, controls);
  let history: readonly HistoryEvent[] = [];
  const play = {
    observers: eventLog.clerk ? [eventLog, eventLog.clerk] : [eventLog],
    pace: display,
    signal: outside.stop,
    onSteering: (act: KeyControls["act"]) => {
      controls.act = act;
    },
    onHistory: (events: readonly HistoryEvent[]) => {
      history = events;
    },
  };
  let page = "";
  let outcome;
  try {
    if (inspect === undefined) {
      outcome = await runPlan(plan, play);
    } else {
      const recorded = await recordPlan(plan, { title: `Demo, seed ${seed}`, ...play });
      ({ outcome } = recorded);
      page = outside.inspectorHtml({ ...recorded.record, replay: replayCommand(options, controls.pressed) });
    }
  } finally {
    display.close();
  }
  display.printRest();
  const { lines, exitCode } = summarize(outcome, eventLog, history);
  const replay = replayCommand(options, controls.pressed);
  const summary = ["", ...lines];
  // The last screen of the live view has this command in its title.
  if (controls.pressed.length > 0 && !display.erasesEvents) {
    summary.push("", "the same again, with all that you did:", `  ${replay}`);
  }
  if (inspect !== undefined) summary.push("", `look into it: open ${inspect} in a browser`);
  if (historyFile !== undefined) summary.push("", `check it again: npx kvraft check ${shellWord(historyFile)}`);

  const hasPassed = exitCode === 0;
  if (display.erasesEvents) {
    const ending = { events: eventLog.events, summary, command: `${replay} --fast`, hasPassed };
    display.print(lastScreen(ending, outside.output));
  } else {
    display.print(hasPassed && script === undefined ? [...summary, "", ...NEXT] : summary);
  }
  if (inspect !== undefined) outside.writeFile(inspect, page);
  if (historyFile !== undefined) outside.writeFile(historyFile, toJsonLines(history));
  return exitCode;
}

async function scriptedPlan(script: NonNullable<DemoOptions["script"]>, seed: number): Promise<Plan> {
  try {
    return await planOfScript(script, seed);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw new UsageExit(`error: ${script.file}: ${error.message}\n`, 2);
  }
}

/** Returns the command that repeats this run. It omits options that have their default value. */
function replayCommand(options: DemoOptions, pressed: readonly KeyPress[]): string {
  const { faults, script, seed, servers } = options;
  // PowerShell would pick npm.ps1, and swallow the "--".
  const npm = process.platform === "win32" ? "npm.cmd" : "npm";
  if (script) return `${npm} start -- --script ${shellWord(script.file)} --servers ${servers} --seed ${seed}`;
  const kinds = faults.length === TRANSIENT_FAULTS.length ? "all" : faults.join() || "none";
  const numbers = (["servers", "clients", "seconds"] as const).filter((name) => options[name] !== DEFAULTS[name]);
  return [
    `${npm} start -- --seed ${seed}`,
    ...numbers.map((name) => `--${name} ${options[name]}`),
    ...(kinds === DEFAULT_FAULTS.join() ? [] : [`--faults ${kinds}`]),
    ...(pressed.length === 0 ? [] : [`--keys ${formatKeys(pressed)}`]),
  ].join(" ");
}
