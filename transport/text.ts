import { visibleJson } from "../runtime/index.js";

/** Maximum length of an untrusted string in a log line, such as a name, address or reason. */
export const MAX_QUOTED_LENGTH = 100;

/**
 * Truncates an untrusted string to `length` characters plus "...", for quoting in a message. The result is a copy,
 * because a slice would keep the whole string alive in V8.
 */
export function clip(text: string, length: number): string {
  const clipped = text.length > length ? `${text.slice(0, length)}...` : text;
  // The round trip also replaces a surrogate pair that truncation has split, which could not be encoded.
  return Buffer.from(clipped).toString();
}

/** Truncates and quotes a caller's text for a log line or an error. Quotes and control characters in it are escaped. */
export function quote(text: string): string {
  return visibleJson(clip(text, MAX_QUOTED_LENGTH));
}

/** Formats an untrusted value for a message. Objects are not converted, because `String()` can throw on them. */
export function describeValue(value: unknown, length: number): string {
  return typeof value === "object" && value !== null ? "an object" : clip(String(value), length);
}

/** Formats "host:port", with brackets around an IPv6 address. */
export function addressText({ host, port }: { host: string; port: number }): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
