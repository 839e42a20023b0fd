import { shellVariables } from "../../../runtime/index.js";

/**
 * Returns the command that runs a file's tests with these variables, or only those whose title ends with `title`.
 * It works in sh, or on Windows in both cmd.exe and PowerShell.
 */
export function vitestCommand(variables: Readonly<Record<string, string>>, file: string, title?: string): string {
  const run = `npx vitest run ${file.replaceAll("\\", "/")}`;
  // The title is a regular expression, so a dot can stand for each character that a shell might interpret.
  if (process.platform === "win32") {
    const assignments = Object.entries(variables).map(([name, value]) => `set ${name}=${value}&& `);
    const selection = title === undefined ? "" : ` -t ${title.replaceAll(/\W/g, ".")}$`;
    return `cmd /c "${assignments.join("")}${run}${selection}"`;
  }
  const selection = title === undefined ? "" : ` -t "${patternOf(title)}"`;
  return `${shellVariables(variables, process.platform)} ${run}${selection}`;
}

/** Returns a pattern for double quotes in sh. A label such as "(2A)" ends a title, so it needs no anchor after it. */
function patternOf(title: string): string {
  const pattern = title.replaceAll(/[^\w ,:;'()-]/g, ".").replaceAll(/[()]/g, String.raw`\$&`);
  return /\(\d[A-D][^()]*\)$/.test(title) ? pattern : `${pattern}$`;
}

/** Returns the command that runs one seed of one lab test again. */
export function replayCommand(file: string, name: string, seed: number, time: "virtual" | "real"): string {
  return vitestCommand({ ...(time === "real" && { LAB_TIME: time }), LAB_SEED: String(seed) }, file, name);
}
