import { buildRelease, RELEASES } from "../../../tools/launcher/index.js";
import { ROOT } from "../../harness/documents.js";

export const RELEASE_0_5 = RELEASES.find(({ version }) => version === "0.5.0")!;

/** Builds the release of the mixed clusters once, before the workers need it. */
export default async function setup(): Promise<void> {
  await buildRelease(ROOT, RELEASE_0_5);
}
