// Checks a parsed history file for linearizability, for `kvraft check`, and words the result in terms of the file's
// lines and the command's flags.

import { JsonError, parseJson, TOO_DEEP } from "../../../runtime/input/json.js";
import { checkLinearizable, HistoryError } from "../../../sim/internal.js";
import type { CheckOptions, CheckResult, HistoryEvent } from "../../../sim/internal.js";
import type { Entry, HistoryFile } from "./entries.js";
import { fromJepsen, isJepsen, missingValueWarning } from "./jepsen.js";

/** The flags of `kvraft check` that affect the verdict. */
export interface JudgeOptions {
  readonly format: "kvraft" | "jepsen" | undefined;
  readonly initial: string | undefined;
  readonly ignoreNilReads: boolean;
  /** Whether a get may return "" for a missing key. If undefined, the history and its format decide. */
  readonly missingAsEmpty?: boolean | undefined;
  /** Returns the limits of the search. It is called when the search starts, because the time before that counts too. */
  readonly limits: () => CheckOptions;
}

/** A verdict, with the assumptions and hints that help to read it. */
export interface Judgement extends CheckResult {
  readonly notes?: readonly string[];
}

/** Checks a history in either format. @throws HistoryError if it is malformed or has no operations. */
export function judge(file: HistoryFile, options: JudgeOptions): Judgement {
  if (file.entries.length === 0) {
    throw new HistoryError("the history is empty, which proves nothing; check that the test wrote its events here");
  }
  const format = options.format ?? (isJepsen(file) ? "jepsen" : "kvraft");
  return format === "jepsen" ? judgeJepsen(file, options) : judgeOwn(file, options);
}

function judgeOwn(
  { entries }: HistoryFile,
  { initial, ignoreNilReads, missingAsEmpty, limits }: JudgeOptions,
): Judgement {
  const isIgnored = ({ event }: Entry): boolean =>
    ignoreNilReads && event["f"] === "get" && event["type"] === "ok" && event["value"] === null;
  const events = entries.map((entry) => {
    const { event } = entry;
    return (isIgnored(entry) ? { ...event, type: "fail", revision: undefined } : event) as unknown as HistoryEvent;
  });
  const parsed = parseValue(initial) ?? null;
  const initialValue = parsed === null || typeof parsed === "string" ? parsed : (initial as string);
  const lines = entries.map(({ line }) => line);
  // The checker takes a get of null as proof that "" means "empty", but it does not see the ignored gets.
  const choice = missingAsEmpty ?? (entries.some(isIgnored) ? false : undefined);
  const emptyGets = choice === undefined ? {} : { missingAsEmpty: choice };
  const result = check(events, lines, { ...limits(), ...emptyGets, initialValue });
  if (result.warning !== undefined) return { ...result, notes: [result.warning] };
  if (!result.counterexample?.some(({ f, type }) => f === "cas" && type === "fail")) return result;
  return {
    ...result,
    notes: ["A failed cas counts as having seen another value. If it only did not happen, pass --format jepsen."],
  };
}

function judgeJepsen(
  file: HistoryFile,
  { initial, ignoreNilReads, missingAsEmpty = false, limits }: JudgeOptions,
): Judgement {
  const { events, lines, initialValue, notes } = fromJepsen(file, { initial: parseValue(initial), ignoreNilReads });
  if (events.length === 0) {
    throw new HistoryError("the history has only nemesis events, which proves nothing; check that the clients ran");
  }
  const lineAt = (position: number): number => lines[position] as number;
  const result = check(events, lines, {
    ...limits(),
    missingAsEmpty,
    initialValue,
    formatTime: (time) => `line ${lineAt(time)}`,
  });
  // Their times are positions in `events`, which `lineAt` converts to lines of the file.
  const { counterexample, window } = result;
  const hints = [`Read as a Jepsen history: ${notes.join(", ")}.`];
  hints.push(...[missingValueWarning(file), result.warning].filter((warning) => warning !== undefined));
  if (!counterexample || !window) return { ...result, notes: hints };
  if (
    !ignoreNilReads &&
    counterexample.some((each) => each.f === "get" && each.result === null && each.return === window.to)
  ) {
    hints.push(
      "A read of nil claims that the key is absent. To accept any such read, as Knossos does, pass --ignore-nil-reads.",
    );
  } else if (initial === undefined && !events.some(({ f, time }) => f === "put" && time < window.from)) {
    hints.push("If the test's keys have a value at the start, pass it with --initial.");
  }
  return {
    ...result,
    window: { from: lineAt(window.from), to: lineAt(window.to) },
    counterexample: counterexample.map((each) => ({
      ...each,
      call: lineAt(each.call),
      return: each.return === null ? null : lineAt(each.return),
    })),
    notes: hints,
  };
}

/** Parses a flag's value as JSON or nil. Anything else is a string. */
function parseValue(text: string | undefined): unknown {
  if (text === undefined) return undefined;
  if (text === "nil") return null;
  try {
    // `parseJson` limits the nesting, but would take the end of `1//2` for a comment.
    parseJson(text);
    return JSON.parse(text);
  } catch (error) {
    if (error instanceof JsonError && error.problem === TOO_DEEP) throw new HistoryError(`--initial: ${TOO_DEEP}`);
    return text;
  }
}

/** Runs the checker. Its errors name an event by its index, which is replaced with its line. */
function check(events: readonly HistoryEvent[], lines: readonly number[], options: CheckOptions): CheckResult {
  try {
    const result = checkLinearizable(events, options);
    return {
      ...result,
      explanation: result.explanation.replace("pass { missingAsEmpty: true }", "pass --missing-as-empty"),
    };
  } catch (cause) {
    if (!(cause instanceof HistoryError)) throw cause;
    const message = cause.message.replace(/^event (\d+)/, (_, index: string) => `line ${lines[Number(index)]}`);
    throw new HistoryError(message, { cause });
  }
}
