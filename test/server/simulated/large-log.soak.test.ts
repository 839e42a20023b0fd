import { testLargeLogs } from "./large-log.shared.js";

testLargeLogs("paxos");
