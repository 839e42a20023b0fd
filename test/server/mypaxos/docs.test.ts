import { expect, test } from "vitest";

import * as server from "../../../server/index.js";
import { paxosSettings, resolvePaxosConfig } from "../../../server/mypaxos/config.js";
import { bare, documented, readText, ROOT, tableOf, withTable } from "../../harness/documents.js";

const page = readText("docs/use/paxos-groups.md");
const FOLDER = "examples/paxos-groups";

test("the settings match the code and its comments; -u regenerates them", async () => {
  const rows = documented(paxosSettings, "server/mypaxos/config.ts").map(({ path, standard, meaning }) => [
    `\`${path}\``,
    standard,
    meaning,
  ]);
  await expect(withTable(page, "setting", rows)).toMatchFileSnapshot(`${ROOT}docs/use/paxos-groups.md`);
});

test("the error codes are those of the classes", () => {
  const codes = tableOf(page, "code").map(([code]) => bare(code as string));
  const made = [
    new server.UnknownGroupError(1, new Error("x")),
    new server.GroupStoppedError(1, new Error("x")),
    new server.NoAddressError(),
    new server.ClientClosedError("x", false),
    new server.CallbackError("x"),
  ];
  expect(codes.slice(0, made.length)).toEqual(made.map(({ code }) => code));
});

test("three configurations that differ in myid alone", () => {
  const texts = [1, 2, 3].map((id) => readText(`${FOLDER}/conf${id}.json`));
  const [first] = texts as [string, string, string];
  for (const [i, text] of texts.entries()) expect(text).toBe(first.replace(`"myid": 1`, `"myid": ${i + 1}`));
  for (const id of [1, 2, 3]) expect(resolvePaxosConfig(`${ROOT}${FOLDER}/conf${id}.json`).myid).toBe(id);
});
