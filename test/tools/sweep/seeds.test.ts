import { SMALL } from "../../harness/runner/size.js";
import { sizedTests } from "./seeds.shared.js";

sizedTests(SMALL);
