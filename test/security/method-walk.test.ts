import { test } from "vitest";

import { countedWalk } from "./counted-walk.js";
import { NOT_GATEWAY } from "./method-walk.shared.js";

// The soak tier walks the JSON gateway and a sharded store.
test("no method of either port lets one caller use up a node", () => countedWalk({ names: NOT_GATEWAY }));
