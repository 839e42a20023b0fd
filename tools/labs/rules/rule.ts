// The lab tester's rule tests. A rule test runs one server of a student's Raft against scripted peers, and checks one
// rule of the Raft paper's Figure 2 or 13.
//
// It first learns the format of the solution's messages from a run without faults (calm-run.ts), and skips if it
// cannot. It then plays one or more cases, each on a new server. It observes only replies, calls, getState(), applyCh
// and the persister. The tests of a part are ordered so that each relies only on rules that earlier ones have checked:
// the first failure is the one to fix.
import { type Lab, UNCAUGHT_DELAY_MS } from "../lab.js";
import type { LabTest, Part } from "../test.js";
import { calibrate } from "./calibrate.js";
import type { Dialect } from "./dialect.js";
import { type Level, Unreadable } from "./names.js";
import { RuleViolation, Script, type ScriptOptions, type Statement } from "./script.js";
import { Transcript } from "./transcript.js";

export interface Rule extends Statement {
  readonly title: string;
  /** Each call of `begin` ends the previous case, and starts a new server. */
  play(begin: Begin): Promise<void>;
}

export type Begin = (options?: ScriptOptions) => Script;

/** Turns rules into tests of a part. `level` says which messages they need. */
export function ruleTests(part: Part, level: Level, rules: readonly Rule[]): LabTest[] {
  return rules.map((rule) => ({
    title: `rule: ${rule.title} (${part})`,
    isRaftOnly: true,
    isRule: true,
    async body(lab) {
      try {
        await play(lab, await setUp(lab, level), rule);
      } catch (error) {
        if (!(error instanceof Unreadable)) throw error;
        lab.skipped = `The rule tests cannot use your messages: ${error.message}`;
      }
    },
  }));
}

/** Learns the solution's message format. If the test fails meanwhile, its report says that the rule is not to blame. */
async function setUp(lab: Lab, level: Level): Promise<Dialect> {
  const transcript = new Transcript(lab.clock);
  let isSetUp = false;
  lab.describers.push(() => (isSetUp ? [] : describeSetup(transcript)));
  const dialect = await calibrate(lab, level, transcript);
  // Node reports an uncaught exception late, and one from the calm run must not count against the rule.
  await lab.sleep(UNCAUGHT_DELAY_MS);
  isSetUp = true;
  return dialect;
}

function describeSetup(transcript: Transcript): string[] {
  const verdict = [
    "This happened in the setup, before the rule in the title was tested. Each rule test first runs your servers",
    "without faults, to learn the format of their messages. So this one mistake can fail all rule tests of the part.",
  ];
  const lines = transcript.print();
  return lines.length === 0 ? verdict : [...verdict, "", "The last messages of that run:", ...lines];
}

async function play(lab: Lab, dialect: Dialect, rule: Rule): Promise<void> {
  let script: Script | undefined;
  let abort!: (error: unknown) => void;
  const aborted = new Promise<never>((_, reject) => (abort = reject));
  lab.describers.push((error) => {
    const broken = error instanceof RuleViolation ? (error.otherRule ?? rule) : undefined;
    const verdict = broken
      ? [`Rule broken (${broken.place}):`, `  ${broken.says}`]
      : ["The test ended before it could check its rule."];
    const lines = script?.transcript.print() ?? [];
    if (script === undefined || lines.length === 0) return verdict;
    const heading = `What happened to ${script.name}, one of ${script.size} servers:`;
    return [...verdict, "", heading, ...lines, ...dialect.describeShifts()];
  });
  const begin: Begin = (options = {}) => {
    script?.stop();
    script = new Script(lab, dialect, abort, options);
    return script;
  };
  try {
    await Promise.race([aborted, rule.play(begin)]);
  } finally {
    script?.stop();
  }
}
