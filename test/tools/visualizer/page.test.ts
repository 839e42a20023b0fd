// @module-tag slow

import { beforeAll, describe, expect, test } from "vitest";

import { checkRecord } from "../../../sim/internal.js";
import { parseOptions } from "../../../tools/demo/options.js";
import { runDemo } from "../../../tools/demo/run.js";
import { inspectorHtml } from "../../../tools/visualizer/index.js";
import { checkPlan } from "../../../tools/sweep/index.js";
import { FakeOutside } from "../../harness/process/fake-outside.js";
import { buildPage } from "./bundles.js";
import { smallRecord } from "./records.js";

let template: string;

beforeAll(async () => {
  template = await buildPage();
});

/** Runs the demo; what it prints, and the files that it writes. */
async function demo(...args: string[]): Promise<FakeOutside & { code: number }> {
  const outside = new FakeOutside(false);
  outside.inspectorHtml = (record) => inspectorHtml(record, template);
  const options = parseOptions(args, () => 0.5);
  return Object.assign(outside, { code: await runDemo(options, outside) });
}

describe("the page of the inspector", () => {
  test("is one file that loads nothing", () => {
    const html = inspectorHtml(smallRecord(), template);
    expect(html).toMatch(/^<!doctype html>/);
    // Licences name their authors' pages.
    const acting = html.replace(/\/\*!.*?\*\//gs, "");
    // Names of XML namespaces are no addresses to load from; there are none.
    expect(acting.match(/https?:\/\/[^\s"'`)]*/g) ?? []).toEqual([]);
    expect(html).not.toMatch(/<(?:script|img|iframe|link)[^>]*\s(?:src|href)="(?!data:)/);
    expect(html).not.toMatch(/@import|url\(/);
    expect(html.match(/<\/script>/g)).toHaveLength(2);
  });

  test("demo: --inspect writes it, and the run is the same as without", async () => {
    const args = ["--fast", "--seed", "1", "--seconds", "6"];
    const plain = await demo(...args);
    const recorded = await demo(...args, "--inspect", "run.html");
    expect(plain.code).toBe(0);
    const [summary, next] = plain.printed.split(/(?=\nNext, try:)/);
    expect(recorded.printed).toBe(`${summary}\nlook into it: open run.html in a browser\n${next}`);
    expect(plain.files.size).toBe(0);
    const html = recorded.files.get("run.html")!;
    const json = /<script type="application\/json" id="record">(.*?)<\/script>/s.exec(html)?.[1] ?? "";
    const record: unknown = JSON.parse(json);
    checkRecord(record);
    const { title, servers, clients, outcome, plan, hash } = record;
    // Beside the load, there are the followed Clerk and a client that reads every key in the end.
    expect({ title, servers, clients }).toEqual({ title: "Demo, seed 1", servers: 5, clients: 7 });
    expect(checkPlan(plan)).toEqual(plan);
    expect(outcome).toEqual({ ok: true, text: "all rules held, and the history is linearizable" });
    expect(hash).toMatch(/^[0-9a-f]{16}$/);
    expect(record.events.kind.length).toBeGreaterThan(2000);
  });
});
