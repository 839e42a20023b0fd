import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./crash-kill.shared.js";

// SIGKILL ends a process between any two instructions, but its writes stay in the page cache, so these tests would pass
// without a single sync. The tests in test/storage cover power loss, on a simulated disk that loses, tears and reorders
// unsynced writes.

sizedTests(FULL);
