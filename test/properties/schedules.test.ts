import { SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./schedules.shared.js";

sizedTests(SMALL);
