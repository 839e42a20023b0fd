import { Run } from "../../../tools/inspector/page/run.js";
import { States } from "../../../tools/inspector/page/state.js";
import type { Lab } from "../../../tools/labs/lab.js";
import { recordOf } from "../../../tools/labs/recording.js";
import { runTest } from "../../../tools/labs/run.js";
import type { Subject } from "../../../tools/labs/subjects.js";
import { SUITES } from "../../../tools/labs/suites/index.js";

export async function pageOf(title: string, subject: Subject) {
  const labTest = [...SUITES["2A"].tests, ...SUITES["2C"].tests].find((each) => each.title.startsWith(title))!;
  let lab!: Lab;
  await runTest(labTest, subject, { seed: 1, time: "virtual", realLimitMs: 60_000, onLab: (its) => (lab = its) });
  const run = new Run(recordOf(lab.journal!, { title, seed: 1, replay: "", text: "" }));
  return { run, states: new States(run) };
}
