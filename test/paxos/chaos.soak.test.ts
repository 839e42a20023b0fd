import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./chaos.shared.js";

sizedTests(FULL);
