import { SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./demo-determinism.shared.js";

sizedTests(SMALL);
