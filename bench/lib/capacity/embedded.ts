// The child process of the benchmark `many-keys` that embeds a store in the directory of its first argument, and uses
// it as its parent requests.

import type * as Server from "../../../server/index.js";
import { requireInstalled } from "../package.js";
import { answer } from "./ipc.js";
import { putWith, type Puts } from "./small-puts.js";
import { READY_KEY } from "./system.js";

const { openStore } = requireInstalled("kvraft/server") as typeof Server;

const store = await openStore({ dataDir: process.argv[2] });
answer("read", () => store.get(READY_KEY));
answer("put", (puts: Puts) => putWith(store, puts));
process.on("disconnect", () => process.exit());
console.log(JSON.stringify({ type: "ready" }));
