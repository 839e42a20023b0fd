// The points that the lab tester's grader gives for each test: the defaults, or those of an instructor's points file.

import { InvalidArgumentError, mustBe, nearest } from "../../../runtime/index.js";
import { OWN_SUITES } from "../student/tests.js";
import type { LabTest, Part, Suite } from "../test.js";

/** The parts to grade, each with the points of its tests by title. The order is that of the suites. */
export type Points = ReadonlyMap<Part, ReadonlyMap<string, number>>;

const DEFAULT_PARTS: readonly string[] = ["2A", "2B", "2C", "2D"];
const MAX_POINTS = 1_000_000;

/** A rule test checks one rule, and a part has many of them. Any other test needs the whole solution to work. */
const defaultOf = ({ isRule }: LabTest): number => (isRule ? 1 : 5);

const graded = (tests: readonly LabTest[]): LabTest[] => tests.filter(({ isWarmUp }) => !isWarmUp);

export const sum = (numbers: Iterable<number>): number => [...numbers].reduce((total, each) => total + each, 0);

/** Returns the default points of the parts with these labels. @throws InvalidArgumentError */
export function defaultPoints(labels: readonly string[] = DEFAULT_PARTS): Points {
  const wanted = suitesOf(labels);
  const suites = OWN_SUITES.filter((suite) => wanted.includes(suite));
  return new Map(
    suites.map(({ part, tests }) => [part, new Map(graded(tests).map((test) => [test.title, defaultOf(test)]))]),
  );
}

/**
 * Checks the content of a points file. A part has either a total, which its tests share in proportion to their default
 * points, or the points of each test to run. `labels` selects some of the file's parts.
 * @throws InvalidArgumentError
 */
export function pointsOf(content: Readonly<Record<string, unknown>>, file: string, labels?: readonly string[]): Points {
  const given = new Map<Suite, ReadonlyMap<string, number>>();
  for (const [label, value] of Object.entries(content)) {
    const suite = suiteOf(label, file);
    if (given.has(suite)) throw new InvalidArgumentError(`${file} has the part ${suite.part} twice; keep one`);
    given.set(suite, partPoints(suite, value, `${file}: ${label}`));
  }
  if (given.size === 0) throw new InvalidArgumentError(`${file} names no part; "kvraft lab points" prints an example`);
  const wanted = labels === undefined ? [...given.keys()] : suitesOf(labels);
  const absent = wanted.find((suite) => !given.has(suite));
  if (absent) throw new InvalidArgumentError(`${file} has no points for ${absent.part}; add them, or change --parts`);
  return new Map(OWN_SUITES.filter((suite) => wanted.includes(suite)).map((suite) => [suite.part, given.get(suite)!]));
}

function suitesOf(labels: readonly string[]): Suite[] {
  if (labels.length === 0) throw new InvalidArgumentError("--parts is empty; name parts such as 2A,2B");
  return labels.map((label) => suiteOf(label, "--parts"));
}

function suiteOf(label: string, source: string): Suite {
  const suite = OWN_SUITES.find(({ part }) => part.toLowerCase() === label.trim().toLowerCase());
  if (suite) return suite;
  const parts = OWN_SUITES.map(({ part }) => part).join(", ");
  throw new InvalidArgumentError(`${source}: there is no part "${label}"; the parts are ${parts}`);
}

function partPoints({ part, tests }: Suite, value: unknown, field: string): ReadonlyMap<string, number> {
  if (typeof value === "number") {
    const share = checked(value, field) / sum(graded(tests).map(defaultOf));
    return new Map(graded(tests).map((test) => [test.title, defaultOf(test) * share]));
  }
  if (typeof value !== "object" || value === null || Array.isArray(value) || Object.keys(value).length === 0) {
    throw mustBe(field, "a number, or an object with the points of each test", value);
  }
  const titles = tests.map(({ title }) => title);
  const given = new Map<string, unknown>(Object.entries(value));
  const unknown = [...given.keys()].find((title) => !titles.includes(title));
  if (unknown !== undefined) {
    const near = nearest(unknown, titles);
    const advice = near === undefined ? `"kvraft lab points --parts ${part}" lists them` : `did you mean "${near}"?`;
    throw new InvalidArgumentError(`${field} has no test "${unknown}"; ${advice}`);
  }
  const listed = titles.filter((title) => given.has(title));
  return new Map(listed.map((title) => [title, checked(given.get(title), `${field}: "${title}"`)]));
}

function checked(points: unknown, field: string): number {
  if (typeof points === "number" && points >= 0 && points <= MAX_POINTS) return points;
  throw mustBe(field, `a number from 0 to ${MAX_POINTS}, without quotes`, points);
}
