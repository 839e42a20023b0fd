/** A process of its own that opens the storage in a directory, writes one row, says so, and stays. */
import { NO_CHANGE, openStorage } from "../../storage/index.js";

const storage = await openStorage({ dir: process.argv[2] as string });
const next = storage.load().entries.length + 1;
storage.write({ ...NO_CHANGE, firstIndex: next, entries: [[`row ${next}`]] }, (error) => {
  process.stdout.write(`${error?.message ?? `wrote ${next}`}\n`);
});
setInterval(() => {}, 1000);
