// The recap with which a failed run of the lab tester ends.

/** With these limits, a recap and the totals fit a terminal of 80 by 24. */
const RECAP_COLUMNS = 78;
const PARAGRAPH_ROWS = 4;

/**
 * Repeats a run's first failure in a few rows, because its report has scrolled away by the end of the run.
 */
export function recapOf(title: string, paragraphs: readonly string[], replay: string): string[] {
  const rows = paragraphs.flatMap(rowsOf).map((row) => `  ${row}`);
  return [`First failure: ${title}`, ...rows, "The details are above. To replay it:", ...commandRows(replay)];
}

/** One word of a shell command, with its quotes and escapes. An option and its value count as one. */
const SHELL_WORD = /(?:--?[a-z]+ )?(?:"[^"]*"|'[^']*'|\\.|\S)+/g;

/**
 * Breaks a long command between words, with backslashes, so that it fits the terminal and can still be pasted. On
 * Windows it stays whole, because cmd.exe and PowerShell continue a line in different ways.
 */
function commandRows(command: string): string[] {
  if (command.length <= RECAP_COLUMNS || process.platform === "win32") return [`  ${command}`];

  const [program, ...words] = command.match(SHELL_WORD) ?? [];
  const rows: string[] = [];
  let row = `  ${program}`;
  for (const word of words) {
    if (`${row} ${word}`.length <= RECAP_COLUMNS) {
      row += ` ${word}`;
    } else {
      rows.push(`${row} \\`);
      row = `    ${word}`;
    }
  }
  return [...rows, row];
}

/** Wraps a paragraph at spaces, and truncates it to `PARAGRAPH_ROWS`. */
function rowsOf(paragraph: string): string[] {
  const text = paragraph.replaceAll(/[\s\p{Cc}]+/gu, " ").trim();
  const row = new RegExp(`\\S.{0,${RECAP_COLUMNS - 1}}(?= |$)|\\S{${RECAP_COLUMNS}}`, "gu");
  const rows = text.match(row) ?? [];
  if (rows.length <= PARAGRAPH_ROWS) return rows;
  return [...rows.slice(0, PARAGRAPH_ROWS - 1), `${rows[PARAGRAPH_ROWS - 1]!.slice(0, RECAP_COLUMNS - 4)} ...`];
}
