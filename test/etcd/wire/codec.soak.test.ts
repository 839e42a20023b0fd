import { FULL } from "../../harness/runner/size.js";
import { sizedTests } from "./codec.shared.js";

sizedTests(FULL);
