import { expect, test } from "vitest";

import { WAITING_MS, WaitingTimer } from "../../service/client/waiting-timer.js";

/** A clock whose timers fire only in `advance`, so a long step stands for a blocked event loop. */
function handClock() {
  const timers = new Set<{ run: () => void; atMs: number }>();
  let nowMs = 0;
  return {
    now: () => nowMs,
    setTimeout(run, ms) {
      const timer = { run, atMs: nowMs + ms };
      timers.add(timer);
      return timer;
    },
    clearTimeout: (timer) => timers.delete(timer),
    advance(ms: number) {
      nowMs += ms;
      for (const timer of timers) if (timer.atMs <= nowMs && timers.delete(timer)) timer.run();
    },
  };
}

test("the time for which the process was blocked is not blamed on the server", () => {
  const clock = handClock();
  const reports = [];
  const servers = { lastReplies: { describe: () => [] } };
  const timer = new WaitingTimer({ clock, servers, onWaiting: (waiting) => reports.push(waiting) }, false);
  timer.beginRequest();

  clock.advance(3 * WAITING_MS);
  expect(reports).toEqual([]);
  for (let ms = 0; ms < WAITING_MS; ms += 50) clock.advance(50);
  expect(reports).toHaveLength(1);
});
