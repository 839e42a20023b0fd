const COLUMNS = 80;
/** The shell's prompt takes the last of 24 rows. */
const ROWS = 23;

/** Returns the lines of a program's output that a terminal of 80 by 24 still shows in full. */
export function lastScreenOf(output: string): string {
  const shown: string[] = [];
  let rows = 0;
  for (const line of output.replace(/\n$/, "").split("\n").toReversed()) {
    rows += Math.max(1, Math.ceil(line.length / COLUMNS));
    if (rows > ROWS) break;
    shown.unshift(line);
  }
  return shown.join("\n");
}
