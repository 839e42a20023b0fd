/** Truncates an untrusted string to `length` characters plus "...", for quoting in a message. */
export function clip(text: string, length: number): string {
  const clipped = text.length > length ? `${text.slice(0, length)}...` : text;
  // Truncation may split a surrogate pair, which cannot be encoded. `toWellFormed` is ES2024, available since Node 20.
  return (clipped as string & { toWellFormed(): string }).toWellFormed();
}

/** Formats an untrusted value for a message. Objects are not converted, because `String()` can throw on them. */
export function describeValue(value: unknown, length: number): string {
  return typeof value === "object" && value !== null ? "an object" : clip(String(value), length);
}

/** Formats "host:port", with brackets around an IPv6 address. */
export function hostAndPort(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
