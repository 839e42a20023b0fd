/** The command that runs one seed of one test again; as printed it works in any sh. */
export function replayCommand(file: string, name: string, seed: number, time: "virtual" | "real"): string {
  const pattern = name.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`);
  const mode = time === "real" ? "LAB_TIME=real " : "";
  return `${mode}LAB_SEED=${seed} npx vitest run ${file} -t "^${pattern}$"`;
}
