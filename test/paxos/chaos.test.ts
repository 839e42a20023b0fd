import { SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./chaos.shared.js";

sizedTests(SMALL);
