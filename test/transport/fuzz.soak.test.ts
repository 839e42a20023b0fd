import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./fuzz.shared.js";

sizedTests(FULL);
