import type { Tree } from "./tree.js";

/** A number as an option, a default, the start of a loop, an argument, or a list of seeds. */
const LITERAL_SEED =
  /\bseed(?::| =| \?\?) \d+(?![\d.])|(?:SeededRandom\(|seed of \[|forSeeds\(\[)\d|each\(\[\d.*seed %/;

/** These have seeds of their own, or their seeds are data that a command parses and prints. */
const EXEMPT = [
  /^test\/(mutants|releases)\//,
  /\.browser\.ts$/,
  /^test\/tools\/(demo[.-]|sweep\/sweep\.test)/,
  /^test\/repo\/tidy\.test\.ts$/,
];

/** Finds the seeds in tests that TEST_SEED does not reach. */
export function literalSeedProblems(tree: Tree): string[] {
  const problems: string[] = [];
  for (const { path, text } of tree.values()) {
    if (!path.startsWith("test/") || EXEMPT.some((pattern) => pattern.test(path))) continue;
    for (const [index, line] of text.split("\n").entries()) {
      if (!LITERAL_SEED.test(line)) continue;
      problems.push(`${path}:${index + 1}: use SEED or seedsOf(count), or storedSeed(n) for a test of one stored run`);
    }
  }
  return problems;
}
