// A program that embeds a store in the directory of its first argument, and uses it as its parent requests.

import { openStore } from "../../../server/index.js";
import { answer } from "./ipc.js";
import { keyOf, putWith, type Puts } from "./load.js";

const store = await openStore({ dataDir: process.argv[2] });
answer("read", () => store.get(keyOf(0)));
answer("put", (puts: Puts) => putWith(store, puts));
process.on("disconnect", () => process.exit());
console.log(JSON.stringify({ type: "ready" }));
