import { onTestFinished, TestRunner } from "vitest";

export const isWindows = process.platform === "win32";

/** A directory that not even root or an administrator can create. Windows allows no "<" in a name. */
export const UNCREATABLE = isWindows ? "/</proc/kvraft" : "/proc/kvraft";

const LACKS = {
  signals: isWindows && "Windows can neither pause a process nor send it a signal that it could handle",
  shell: isWindows && "Windows has no POSIX shell",
  modes: isWindows && "Windows has access control lists instead of file modes",
  sockets: isWindows && "Windows has no Unix sockets",
  openFiles: isWindows && "Windows cannot move or delete a folder with open files",
  root: process.geteuid?.() !== 0 && "only root can act as another user",
  linux: process.platform !== "linux" && "only Linux has /proc, /dev/full, prlimit and mount namespaces",
} as const;

/** Skips the running test, with the reason, if this platform lacks the feature. */
export function needs(feature: keyof typeof LACKS): void {
  const reason = LACKS[feature];
  if (reason !== false) TestRunner.getCurrentTest()?.context.skip(reason);
}

/** Makes the product take another platform's branches until the test ends. */
export function pretendPlatform(platform: NodeJS.Platform): void {
  const real = process.platform;
  Object.defineProperty(process, "platform", { value: platform });
  onTestFinished(() => void Object.defineProperty(process, "platform", { value: real }));
}
