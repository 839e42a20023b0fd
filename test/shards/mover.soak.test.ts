import { describe, expect, test } from "vitest";

import { shardStory } from "../harness/sim/shard-story.js";
import { fill, inParts, latch } from "./mover.shared.js";

const never = new Promise<never>(() => {});

describe("the mover", () => {
  test(
    "may die at any request, which may arrive much later, and another finishes the move",
    shardStory(
      async (scene) => {
        const { clock } = scene.runtime;
        const { clerk } = await fill(scene, 6);
        let expected = "";
        let isComplete = false;
        const late = [];
        for (let requests = 0; ; requests++) {
          if (isComplete) break;
          const to = ["b", "c", "a"][requests % 3];
          await scene.propose("acme", to);
          const died = latch();
          let left = requests;
          const stop = new AbortController();
          const dying = scene.controller(async (_group, method, _args, send) => {
            if (left < 0) return never;
            if (left === 0 && !method.endsWith("Register")) late.push(send);
            const reply = left > 0 ? await send() : [0];
            if (reply?.[0] !== 0 || --left >= 0) return reply;
            died.resolve();
            return never;
          });
          void dying.resume({ signal: stop.signal }).then(
            () => (isComplete = true),
            () => {},
          );
          await Promise.race([died.promise, clock.sleep(300)]);
          stop.abort();
          const append = clerk.append("acme/log", `${requests},`);
          expected += `${requests},`;
          await scene.controller().resume();
          await append;
          for (const send of late.slice(-4)) await send();
          expect(await clerk.get("acme/log")).toBe(expected);
          const states = await Promise.all(
            ["a", "b", "c"].map(async (name) => (await scene.shardIn(name, "acme"))?.state),
          );
          expect(states.filter((state) => state !== undefined && state !== "gone")).toEqual(["serving"]);
        }
        expect(late.length).toBeGreaterThan(12);
      },
      () => ({ ...inParts(), maxRaftState: -1 }),
      1,
    ),
  );
});
