import { FULL } from "../../harness/runner/size.js";
import { sizedTests } from "./model.shared.js";

// Random writes, watches and faults. Every watch must see exactly the model's events in order, or end as compacted.

sizedTests(FULL);
