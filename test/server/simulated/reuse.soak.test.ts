import { FULL } from "../../harness/runner/size.js";
import { sizedTests } from "./reuse.shared.js";

sizedTests(FULL);
