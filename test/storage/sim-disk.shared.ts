import { SimDisk } from "../../sim/disk/index.js";
import type { SimRuntime } from "../../sim/index.js";

export const bytes = (text: string): Uint8Array => Buffer.from(text);
export const textOf = async (machine: SimDisk, path: string): Promise<string> =>
  Buffer.from(await machine.mount().read(path)).toString();

export async function withFile(runtime: SimRuntime): Promise<SimDisk> {
  const machine = new SimDisk(runtime);
  const disk = machine.mount();
  await disk.makeDirectory("/d");
  const file = await disk.open("/d/f", "create");
  await file.write(bytes("synced"), 0);
  await file.sync();
  await disk.syncDirectory("/d");
  return machine;
}
