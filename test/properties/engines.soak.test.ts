import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./engines.shared.js";

sizedTests(FULL);
