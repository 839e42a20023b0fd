import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./schedules.shared.js";

sizedTests(FULL);
