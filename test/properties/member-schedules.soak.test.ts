import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./member-schedules.shared.js";

sizedTests(FULL);
