import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./power-loss.shared.js";

sizedTests(FULL);
