// The labels of the labs in a `-t` pattern, and the titles and files that they select.

/** Importing the suites for their labels would slow down the start of every run. */
const LABELS = "2A 2B 2C 2D 3A 3B 4A 4B 5A 5B 5C kvsrv lock rsm kv".split(" ");

/** Captures the title in calls such as `test("title"`, `it.only("title"` and `test.each(rows)("title"`. */
const TITLE = /(?:\b(?:test|it|describe|suite)(?:\.\w+)*|\))\(\s*(["'`])(?<title>(?:\\.|(?!\1)[^\\\n])*)/g;

/** Splits a pattern such as "2A/2B" or "2A|2B". Returns nothing unless every part is a label. */
export function labelsOf(pattern: string): string[] {
  const parts = pattern.toLowerCase().split(/[/|,]/);
  const labels = parts.flatMap((part) => LABELS.filter((label) => label.toLowerCase() === part.trim()));
  return labels.length === parts.length ? labels : [];
}

/** A word such as "lock" occurs in many titles, so it counts only in parentheses: "(lock)" or "(lock, mine)". */
export function titlePattern(labels: readonly string[]): RegExp {
  return new RegExp(labels.map((label) => (/^\d/.test(label) ? label : `\\(${label}[,)]`)).join("|"));
}

/** Whether a test file is one of the labs, or has a title with one of their labels. */
export function hasLabel(file: string, source: string, labels: readonly string[]): boolean {
  if (labels.some((label) => file === `test/${label.toLowerCase()}.test.ts`)) return true;
  // These test the `kvraft lab` command and the suites themselves. They are slow, and need a build.
  if (file.startsWith("test/tools/labs/")) return false;
  const pattern = titlePattern(labels);
  return pattern.test(source) && [...source.matchAll(TITLE)].some(({ groups }) => pattern.test(groups!["title"]!));
}
