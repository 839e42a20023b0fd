import { FULL } from "../../harness/runner/size.js";
import { sizedTests } from "./seeds.shared.js";

sizedTests(FULL);
