import { work } from "./work.js";

// A thread of a sweep.

work();
