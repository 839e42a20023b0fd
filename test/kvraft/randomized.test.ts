import { SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./randomized.shared.js";

sizedTests(SMALL);
