import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./randomized.shared.js";

sizedTests(FULL);
