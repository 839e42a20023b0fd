import { readFileSync } from "node:fs";

interface DiagnosticReport {
  readonly userLimits?: { readonly open_files?: { readonly soft: number | "unlimited" } };
}

/** Returns how many files and sockets this process may have open, or Infinity if the system names no limit. */
export function descriptorLimit(): number {
  // Windows has no such limit, and its report takes a second.
  if (process.platform === "win32") return Infinity;
  return Number(fromProc() ?? fromReport()) || Infinity;
}

function fromProc(): string | undefined {
  try {
    return /^Max open files +(?<soft>\w+)/m.exec(readFileSync("/proc/self/limits", "latin1"))?.groups?.["soft"];
  } catch {
    return undefined;
  }
}

/** Asks Node's diagnostic report, which is slower, but works on macOS too. */
function fromReport(): number | string | undefined {
  const report = process.report as typeof process.report & { excludeNetwork: boolean };
  const { excludeNetwork } = report;
  // Otherwise the report blocks on a reverse look-up for each open socket.
  report.excludeNetwork = true;
  try {
    return (report.getReport() as DiagnosticReport).userLimits?.open_files?.soft;
  } finally {
    report.excludeNetwork = excludeNetwork;
  }
}
