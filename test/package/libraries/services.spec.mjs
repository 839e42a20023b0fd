import * as testing from "kvraft/testing";

import register from "./services.cjs";

// vitest is installed elsewhere, so it runs this file with --globals.
register(globalThis.test, testing);
