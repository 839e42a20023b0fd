// Stands in for the real file system in the visualizer's page, which runs the simulator in a browser.

/** A browser has no disk. Simulated servers use simulated disks, so they never call this. */
export function nodeDisk(): never {
  throw new Error("a page has no disk");
}

export const realDiskFor: typeof nodeDisk = nodeDisk;
export const isRealDisk = (): boolean => false;
