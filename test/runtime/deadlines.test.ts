// @module-tag quick

import { expect, test } from "vitest";

import { within } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

const lastReplies = [{ server: "a", reply: "no reply" }];
const describeStall = () => ({ lastReplies, explanation: "The key is busy" });

test("an explanation of the stall becomes part of a timeout", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const result = within(clock, "work", { timeoutMs: 10 }, ({ signal }) => clock.sleep(100, signal), describeStall);
    await expect(result).rejects.toMatchObject({
      code: "TIMEOUT",
      message: "work did not finish within 10 ms. The key is busy. a: no reply",
      lastReplies,
    });
  }));

test("an abort stays an abort although the stall has an explanation", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const controller = new AbortController();
    clock.setTimeout(() => controller.abort(), 10);
    const options = { signal: controller.signal };
    const result = within(clock, "work", options, ({ signal }) => clock.sleep(100, signal), describeStall);
    await expect(result).rejects.toMatchObject({ code: "ABORTED", message: "work was aborted" });
  }));
