import { SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./registers-sweep.shared.js";

sizedTests(SMALL);
