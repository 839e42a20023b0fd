import { FULL } from "../../harness/runner/size.js";
import { sizedTests } from "./announcements.shared.js";

sizedTests(FULL);
