import { expect, test, vi } from "vitest";

import { openStore } from "../../server/index.js";

test("a store in memory opens and expires keys while process.nextTick is faked", async () => {
  const real = Object.getOwnPropertyDescriptor(process, "nextTick")!;
  vi.useFakeTimers();
  const held = [];
  // Sinon marks each function that it fakes with its clock.
  process.nextTick = Object.assign((...args) => void held.push(args), { clock: {} });
  try {
    const kv = await openStore();
    await kv.put("link", "valid", { ttlMs: 60_000 });
    vi.advanceTimersByTime(62_000);
    expect(await kv.read("link")).toBeNull();
    await kv.close();
  } finally {
    Object.defineProperty(process, "nextTick", real);
    vi.useRealTimers();
    // These include vitest's own messages, without which its worker would hang.
    for (const args of held) process.nextTick(...args);
  }
});
