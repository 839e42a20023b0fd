import { test, vi } from "vitest";

import register from "./scenarios.cjs";

vi.useFakeTimers();
const server = await import("kvraft/server");
vi.useRealTimers();

register(test, register.timersOf(vi), server);
