// @module-tag quick

import { readFileSync } from "node:fs";

import { expect, test } from "vitest";

import { firstState, nextState, takesPart, withState } from "../../../../server/node/joining/member-state.js";
import type { MemberEvent, MemberState, StoredState } from "../../../../server/node/joining/member-state.js";
import { literalsOfType } from "../../../harness/documents.js";

const README = readFileSync(new URL("../../../../server/node/joining/README.md", import.meta.url), "utf8");

/** Returns the cells of the table under a heading, without its header. */
function tableOf(heading: string): string[][] {
  const section = README.split("\n## ").find((each) => each.startsWith(`${heading}\n`))!;
  const rows = section.split("\n").filter((line) => line.startsWith("|"));
  const cellsOf = (row: string): string[] => row.replaceAll("`", "").split("|").slice(1, -1);
  return rows.slice(2).map((row) => cellsOf(row).map((cell) => cell.trim()));
}

const firstGroups = null;
const STATES: { [N in MemberState["name"]]: MemberState & { name: N } } = {
  founding: { name: "founding", firstGroups },
  waiting: { name: "waiting", firstGroups },
  replacing: { name: "replacing", firstGroups },
  rejoining: { name: "rejoining", firstGroups },
  "data-lost": { name: "data-lost", by: 2, firstGroups },
  outsider: { name: "outsider", by: 2, firstGroups },
  founder: { name: "founder", firstGroups },
  added: { name: "added", addedAt: 3, firstGroups },
  removed: { name: "removed", addedAt: 3, firstGroups },
  displaced: { name: "displaced", addedAt: null, firstGroups },
};
const EVENTS: { [T in MemberEvent["type"]]: MemberEvent & { type: T } } = {
  confirmed: { type: "confirmed" },
  listed: { type: "listed", generation: 3 },
  unlisted: { type: "unlisted", by: 2 },
  contradicted: { type: "contradicted", by: 2 },
  sealed: { type: "sealed", groups: ["kv"] },
  dropped: { type: "dropped" },
};
const PAIRS = Object.values(STATES).flatMap((state) => Object.values(EVENTS).map((event) => ({ state, event })));
const PLAIN = { join: false, replaceLostData: false, isSoleFounder: false };

test("these tests cover every state and event", () => {
  const shown = Object.keys(STATES).flatMap((name) => (name === "added" ? ["catching-up", "member"] : name));
  expect(shown.sort()).toEqual(literalsOfType("server/protocol/status.ts", "MemberStateName"));
  expect(Object.keys(EVENTS).sort()).toEqual(literalsOfType("server/node/joining/member-state.ts", "MemberEvent"));
});

test("the README lists every state and event, and the transitions of nextState", () => {
  expect(tableOf("States").map(([name, , messages]) => [name, messages])).toEqual(
    Object.values(STATES).map((state) => [state.name, takesPart(state) ? "yes" : "no"]),
  );
  expect(tableOf("Events").map(([type]) => type)).toEqual(Object.keys(EVENTS));
  const transitions = PAIRS.flatMap(({ state, event }) => {
    const next = nextState(state, event);
    return next === null ? [] : [[state.name, event.type, next.name]];
  });
  expect(tableOf("Transitions")).toEqual(transitions);
});

test("the README lists the states in which a node starts", () => {
  const files: Record<string, [StoredState, Partial<typeof PLAIN>?][]> = {
    "admitted, and was added": [[{ admitted: true, joinedAt: 3 }]],
    admitted: [[{ admitted: true }, { join: true }]],
    "was added, or is the sole founder, or is new and has join": [
      [{ admitted: false, joinedAt: 3 }],
      [{ admitted: false }, { isSoleFounder: true }],
      [{ admitted: false, blank: true, witness: 2 }, { join: true }],
    ],
    "refused for its id": [[{ admitted: false, blank: true, witness: 2, outsider: true }]],
    "refused for its incarnation": [
      [{ admitted: false, witness: 2 }],
      [{ admitted: false, witness: 0, outsider: false }],
    ],
    "anything else": [[{ admitted: false, blank: true }], [{ admitted: false }, { join: true }]],
  };
  const rows = tableOf("The state at a start");
  expect(rows.map(([file]) => file)).toEqual(Object.keys(files));
  for (const [file, ...names] of rows) {
    for (const [stored, settings] of files[file!]!) {
      const nameWith = (replaceLostData: boolean): string =>
        firstState(stored, { ...PLAIN, ...settings, replaceLostData }).name;
      expect([false, true].map(nameWith), file).toEqual(names);
    }
  }
});

test("a restart keeps an admission, a refusal and a seal", () => {
  const { confirmed, listed, unlisted, contradicted, sealed } = EVENTS;
  const steps = [
    [STATES.founding, confirmed],
    [STATES.founding, unlisted],
    [STATES.founding, contradicted],
    [STATES.waiting, listed],
    [STATES.founder, sealed],
  ] as const;
  for (const [state, event] of steps) {
    const next = nextState(state, event)!;
    expect(firstState(withState({ admitted: false, blank: true }, next), PLAIN)).toEqual(next);
  }
});

test("no event lifts or changes a seal", () => {
  for (const { state, event } of PAIRS) {
    const sealed = { ...state, firstGroups: ["first"] };
    expect((nextState(sealed, event) ?? sealed).firstGroups).toEqual(["first"]);
  }
});
