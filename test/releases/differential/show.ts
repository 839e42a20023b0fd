// Turns a result into text, without the parts that timing or chance decide.

import { HOUR_MS } from "./methods/method.js";

export interface View {
  /** Dates are shown in whole hours from this wall-clock time. */
  readonly beganAt: number;
  /**
   * It is set if calls overlap. Revisions, which count the writes of all keys, then differ between correct runs. So
   * does a new key's version, which is shown as its place in this list.
   */
  readonly seenVersions?: unknown[];
}

/** Among overlapping calls, only the presence of these fields is compared. */
const VARYING_FIELDS = new Set(["created", "modified", "revision", "results", "token", "resetTime"]);

const hoursOf = (ms: number): string => `<${Math.round(ms / HOUR_MS) || 0} h>`;

export function show(result: unknown, { beganAt, seenVersions }: View): string {
  function replace(this: Record<string, unknown>, field: string): unknown {
    const value = this[field];
    if (typeof value === "number") {
      // A session's TTL is the time that was left until its cookie's date.
      const isTimeLeft = field === "remainingMs" || (field === "ttlMs" && String(this.key).startsWith("sessions/"));
      if (isTimeLeft) return hoursOf(value);
      if (field === "ttl") return hoursOf(value * 1000);
      if (field === "id") return "<id>";
    }
    if (seenVersions === undefined) return plainOf(value);
    if (field !== "version") return VARYING_FIELDS.has(field) ? typeof value : plainOf(value);
    if (!seenVersions.includes(value)) seenVersions.push(value);
    return `${typeof value} ${seenVersions.indexOf(value)}`;
  }
  return JSON.stringify(result, replace)
    .replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (date) => hoursOf(Date.parse(date) - beganAt))
    .replace(/("locks\/[^"]*\/)[^"/]+"/g, '$1<holder>"')
    .replace(/ {100,}/g, (spaces) => `<${spaces.length} spaces>`);
}

/** Describes the values that JSON would drop or confuse. An error's message may be improved, and is left out. */
function plainOf(value: unknown): unknown {
  if (value === undefined || typeof value === "function") return `<${typeof value}>`;
  if (typeof value === "number" && !Number.isFinite(value)) return `<${value}>`;
  if (value instanceof Date) return { Date: value.toISOString() };
  if (value instanceof Uint8Array) return { [value.constructor.name]: Buffer.from(value).toString("hex") };
  if (value instanceof Map) return { Map: [...value] };
  if (value instanceof AbortSignal) return { aborted: value.aborted, reason: value.reason };
  if (value instanceof Error) return { name: value.name, code: value["code"], maybeApplied: value["maybeApplied"] };
  return isHandle(value) ? "<lock or lease>" : value;
}

const isHandle = (value: unknown): boolean => typeof value === "object" && value !== null && "release" in value;
