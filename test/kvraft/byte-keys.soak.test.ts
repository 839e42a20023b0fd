import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./byte-keys.shared.js";

// The store keeps keys as bytes, and changes from UTF-16 order to byte order when the cluster version rises.

sizedTests(FULL);
