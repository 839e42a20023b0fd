import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { kvraft } from "../harness/process/command-line.js";
import { scratch } from "../harness/process/nodes.js";

const invoke = { process: 0, type: "invoke", f: "put", key: "x", value: "1", time: 0 } as const;
const line = (event: object): string => JSON.stringify({ ...invoke, ...event });

describe("checker: command line", () => {
  function file(text: string): string {
    const path = join(scratch(), "history.jsonl");
    writeFileSync(path, text);
    return path;
  }

  test("handles a file of 200,000 lines", async () => {
    const lines: string[] = [];
    for (let i = 0; i < 100_000; i++) {
      const event = { key: `k${i % 50}`, value: String(i), process: i % 7 };
      lines.push(line({ ...event, time: 2 * i }), line({ ...event, type: "ok", time: 2 * i + 1 }));
    }
    const { code, out } = await kvraft(["check", file(lines.join("\n"))]);
    expect(code).toBe(0);
    expect(out).toMatch(/^linearizable: 100000 operations on 50 keys/);
  });
});
