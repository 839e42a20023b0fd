import { buildRelease, RELEASES } from "../../../tools/launcher/index.js";
import { ROOT } from "../../harness/documents.js";

export const LATEST_RELEASE = RELEASES.at(-1)!;

/** Builds the release of the mixed clusters once, before the workers need it. */
export default async function setup(): Promise<void> {
  await buildRelease(ROOT, LATEST_RELEASE);
}
