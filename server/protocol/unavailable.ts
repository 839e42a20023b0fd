import { errorWithCode } from "../../runtime/index.js";

/** No node of the cluster could be reached, or there is no leader. Code `UNAVAILABLE`. */
export class UnavailableError extends errorWithCode("UNAVAILABLE") {
  static kvraftName = "UnavailableError";
}
