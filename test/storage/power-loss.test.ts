import { SMALL } from "../harness/runner/size.js";
import { sizedTests } from "./power-loss.shared.js";

sizedTests(SMALL);
