import { FULL } from "../../harness/runner/size.js";
import { sizedTests } from "./load.shared.js";

sizedTests(FULL);
