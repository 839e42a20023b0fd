import { FULL, SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./members.shared.js";

sizedTests(SMALL);
sizedTests(FULL);
