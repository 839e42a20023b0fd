// @module-tag quick
// The one test that fails if a method of the Clerk or a kind of command lacks a sample. The other tests walk the
// samples that exist.

import { expect, test } from "vitest";

import { CALLS } from "../../kvraft/client/call-table.js";
import { OpKind } from "../../kvraft/commands.js";
import { CALL_SAMPLES, COMMAND_SAMPLES } from "../harness/samples.js";
import { METHODS as DIFFERENTIAL_METHODS } from "../releases/differential/methods/index.js";
import { nativeCommands } from "../security/walks/costly-inputs.js";
import { COSTLY_CASES } from "./store/costly-cases.js";

const METHODS = Object.keys(CALLS);
/** Only old logs hold a read, and a get is only a step of a transaction. */
const KINDS = Object.keys(OpKind).filter((name) => name !== "read" && name !== "get");
const COMPARED = Object.keys(DIFFERENTIAL_METHODS).map((name) => name.split(" ")[0]);

const CALL_FIELDS = ["args", "result", "needs", "isChecked"];
const COMMAND_FIELDS = ["command", "isQuick"];

function missingFields(name: string): string[] {
  const row = { ...CALL_SAMPLES[name], ...COMMAND_SAMPLES[name] };
  const fields = [...(METHODS.includes(name) ? CALL_FIELDS : []), ...(KINDS.includes(name) ? COMMAND_FIELDS : [])];
  return fields.filter((field) => !(field in row));
}

/** Returns what to add for a method or kind. The sample of a quick kind also yields its costly cases. */
function additionsFor(name: string): string[] {
  const fields = missingFields(name);
  const needsCosts = name in COMMAND_SAMPLES;
  return [
    fields.length > 0 && `in test/harness/samples.ts, give SAMPLES a row "${name}" with ${fields.join(", ")}`,
    needsCosts &&
      !(name in COSTLY_CASES) &&
      `in test/kvraft/store/costly-cases.ts, add the states in which "${name}" has much work`,
    (needsCosts || name === "get") &&
      !(name in nativeCommands(64)) &&
      `in test/security/walks/costly-inputs.ts, add the costliest "${name}" to nativeCommands`,
    METHODS.includes(name) &&
      !COMPARED.includes(`clerk.${name}`) &&
      `in test/releases/differential/methods/, add a call "clerk.${name}", to compare it with the releases`,
  ].filter((addition) => addition !== false);
}

test("each method of the Clerk and each kind of command has a sample", () => {
  const additions = [...new Set([...METHODS, ...KINDS])].flatMap(additionsFor);
  if (additions.length > 0) expect.fail(`a sample is missing:\n${additions.join("\n")}`);
});

test("each sample is of a method or a kind that exists", () => {
  const stale = [
    ...Object.keys(CALL_SAMPLES).filter((name) => !METHODS.includes(name)),
    ...Object.keys({ ...COMMAND_SAMPLES, ...COSTLY_CASES }).filter((name) => !KINDS.includes(name)),
  ];
  expect(stale, "remove these from test/harness/samples.ts and test/kvraft/store/costly-cases.ts").toEqual([]);
});
