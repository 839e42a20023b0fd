// Compares the manual's sample of `kvraft status` with what the command prints.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { eventually, run } from "./processes.mjs";

const manual = readFileSync(new URL("../../docs/operate/monitoring.md", import.meta.url), "utf8");

/** Splits the output into the table's headings, and the sentences around the table. */
function partsOf(output) {
  const lines = output
    .replaceAll(/127\.0\.0\.1:\d+/g, "ADDRESS")
    .trim()
    .split("\n");
  const isHeading = (line) => /^node {2}/.test(line);
  return {
    headings: lines.find(isHeading).split(/ {2,}/),
    sentences: lines.filter((line) => !isHeading(line) && !/^\d/.test(line)),
  };
}

/** `env` leads to a cluster whose node 3 is down. */
export async function printsSampleStatus(env) {
  const sample = partsOf(/^```text\n([^]*?)^```$/m.exec(manual)[1]);
  let printed;
  // Node 3 may have been the leader, so an election can still be under way.
  await eventually("status prints the manual's sentences", async () => {
    printed = partsOf(await run(["kvraft", "status"], env).catch(({ stdout }) => stdout));
    return sample.sentences.every((line) => printed.sentences.includes(line));
  });
  // The sample is from a narrow terminal, which leaves out some columns.
  assert.deepEqual(
    printed.headings.filter((heading) => sample.headings.includes(heading)),
    sample.headings,
  );
}
