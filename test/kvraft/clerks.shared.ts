import { Clerks, type Clerk } from "../../kvraft/index.js";
import { clerkStory, type ClerkWorld } from "../harness/sim/clerk-story.js";

interface Shared extends ClerkWorld {
  readonly clerks: Clerks;
  readonly make: (count: number) => Clerk[];
}

/** Creates clerks that share a pool of batchers. */
export const sharedStory = (seeds: number, story: (world: Shared) => Promise<void>): Promise<void> =>
  clerkStory(seeds, {}, async (world) => {
    const clerks = new Clerks(world.tap.ends, { runtime: world.runtime });
    await story({ ...world, clerks, make: (count) => Array.from({ length: count }, () => clerks.make()) });
  });
