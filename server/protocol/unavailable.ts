import { errorOf } from "../../runtime/index.js";

/** No node of the cluster could be reached, or there is no leader. Code `UNAVAILABLE`. */
export class UnavailableError extends errorOf("UNAVAILABLE") {
  static kvraftName = "UnavailableError";
}
