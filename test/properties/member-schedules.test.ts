import { SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./member-schedules.shared.js";

sizedTests(SMALL);
