import { describe, expect, test } from "vitest";

import { story } from "../harness/sim/store-story.js";

describe("transaction: the body", () => {
  test(
    "sees one revision, even if its reads overlap",
    story(async ({ runtime, clerk: make }) => {
      const writer = make();
      const reader = make();
      const over = new AbortController();
      const writing = (async () => {
        for (let i = 0; !over.signal.aborted; i++) {
          await writer.transaction((tx) => {
            tx.put("x", String(i));
            tx.put("y", String(i));
          });
        }
      })();
      for (let i = 0; i < 60; i++) {
        const [x, y] = await reader.transaction((tx) =>
          Promise.all([tx.get("x"), runtime.clock.sleep(i % 12).then(() => tx.get("y"))]),
        );
        expect(x).toBe(y);
      }
      over.abort();
      await writing;
    }),
  );
});
