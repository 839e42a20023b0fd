import { work } from "./work.js";

// The entry point of a sweep's worker thread.

work();
