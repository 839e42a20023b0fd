import type { CheckName, Finding, Report } from "./examine.js";

const CHECKS: Readonly<Record<CheckName, string>> = {
  lab: "lab",
  course: "MIT's tests",
  script: "script",
  power: "power loss",
  sweep: "sweep",
  blackBox: "sweep, black box",
  registers: "registers",
  plan: "stored plan",
};

/** Returns why a check does not count as a catch, or null if it does. */
function flawOf({ check, caught, runs, seed, control, rule, detail }: Finding): string | null {
  const name = CHECKS[check];
  const unit = check === "script" ? "tests" : "runs";
  if (!caught) return runs === 0 ? `${name} ran nothing` : `passed ${name}, ${runs} ${unit}`;
  if (rule !== undefined && !detail.includes(rule)) return `${name} fails without naming "${rule}": ${detail}`;
  if (control === undefined || control.runs === 0) return `${name} ran nothing on the code without the bug`;
  if (!control.caught) return null;
  const place = check === "script" ? "" : ` (seed ${seed})`;
  return `${name} finds "${control.by}" in the code without the bug${place}: ${control.detail}`;
}

function flawsOf({ findings }: Report): string[] {
  if (findings.length === 0) return ["no check ran"];
  return findings.flatMap((finding) => flawOf(finding) ?? []);
}

/** Whether the mutant has not been caught: no check ran, or one missed the bug, or one also fails without it. */
export function isSurvivor(report: Report): boolean {
  return flawsOf(report).length > 0;
}

const COLUMNS = [
  "mutation",
  "script or lab that fails",
  "power loss",
  "sweep, or stored plan",
  "sweep, black box",
  "registers",
  "time",
] as const;
const WIDTHS = [42, 60, 36, 48, 44, 44, 7];

export function headLines(): string {
  return `${rowOf(COLUMNS)}\n|${WIDTHS.map((width) => "-".repeat(width + 2)).join("|")}|`;
}

export function lineOf(report: Report): string {
  const { mutant, findings, ms } = report;
  const cell = (check: CheckName): string => {
    const finding = findings.find((candidate) => candidate.check === check);
    return finding === undefined ? "" : outcomeOf(finding);
  };
  return rowOf([
    mutant.name,
    [cell("lab"), cell("course"), cell("script")].filter(Boolean).join("; "),
    cell("power"),
    cell("sweep") || cell("plan"),
    cell("blackBox"),
    cell("registers"),
    `${(ms / 1000).toFixed(1)} s`,
  ]);
}

function outcomeOf(finding: Finding): string {
  const { check, by, runs } = finding;
  if (flawOf(finding) !== null) return "NOT CAUGHT";
  return check === "script" || check === "lab" ? by.replaceAll("|", "/") : `${runs}: ${by}`;
}

function rowOf(cells: readonly string[]): string {
  return `| ${cells.map((text, i) => text.padEnd(WIDTHS[i] as number)).join(" | ")} |`;
}

/** Describes a survivor in enough detail to investigate it. */
export function problemOf(report: Report): string {
  const { name, bug } = report.mutant;
  return [`${name}: ${bug}`, ...flawsOf(report).map((flaw) => `  ${flaw}`)].join("\n");
}

/** Formats the reports as JSON. */
export function toJson(reports: readonly Report[]): string {
  const rows = reports.map((report) => ({
    name: report.mutant.name,
    bug: report.mutant.bug,
    ...(report.mutant.note !== undefined && { note: report.mutant.note }),
    survived: isSurvivor(report),
    ms: Math.round(report.ms),
    checks: report.findings.map(({ check, caught, by, detail, runs, seed, budget, ms }) => ({
      check,
      caught,
      by,
      detail: detail.slice(0, 500),
      runs,
      seed,
      budget,
      ms: Math.round(ms),
    })),
  }));
  return `${JSON.stringify(rows, null, 2)}\n`;
}
