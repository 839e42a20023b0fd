// @module-tag slow
// CI runs these scenarios against the packed package too, under all three runners.
import { createRequire } from "node:module";

import { afterEach, test, vi } from "vitest";

import * as server from "../../../server/index.js";

const register = createRequire(import.meta.url)("../../package/runners/scenarios.cjs");

afterEach(() => void vi.useRealTimers());

register(test, register.timersOf(vi), server);
