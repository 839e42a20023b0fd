import { SMALL } from "../../harness/runner/size.js";
import { sizedTests } from "./announcements.shared.js";

sizedTests(SMALL);
