// Makes the less usual ways to read the time follow a simulation's virtual clock: Intl, Temporal and the timestamps of
// events. table.ts has the usual ones, such as `Date.now`.

import { Patch } from "./patch.js";
import type { Scopes } from "./scope.js";

type Virtual = (scopes: Scopes, ...args: never[]) => unknown;

interface ZonedDateTime {
  toPlainDateTime(): unknown;
  toPlainDate(): unknown;
  toPlainTime(): unknown;
}

interface Temporal {
  readonly Now: { timeZoneId(): string };
  readonly Instant: { fromEpochMilliseconds(ms: number): { toZonedDateTimeISO(zone: unknown): ZonedDateTime } };
}

/** Undefined before Node 26. */
export const temporal = (globalThis as { Temporal?: Temporal }).Temporal;

function instant(scopes: Scopes): ReturnType<Temporal["Instant"]["fromEpochMilliseconds"]> {
  return (temporal as Temporal).Instant.fromEpochMilliseconds(scopes.current.timeOfDay());
}

function zoned(scopes: Scopes, zone?: unknown): ZonedDateTime {
  return instant(scopes).toZonedDateTimeISO(zone ?? temporal?.Now.timeZoneId());
}

export const TEMPORAL_NOW: Record<string, Virtual> = {
  instant,
  zonedDateTimeISO: zoned,
  plainDateTimeISO: (scopes, zone) => zoned(scopes, zone).toPlainDateTime(),
  plainDateISO: (scopes, zone) => zoned(scopes, zone).toPlainDate(),
  plainTimeISO: (scopes, zone) => zoned(scopes, zone).toPlainTime(),
};

type Format = (date?: unknown) => unknown;

const formats = Intl.DateTimeFormat.prototype;
const realFormatOf = Reflect.getOwnPropertyDescriptor(formats, "format")?.get as () => Format;
const realFormatToParts = Reflect.get(formats, "formatToParts") as Format;

function formatOf(this: Intl.DateTimeFormat): Format {
  const format = realFormatOf.call(this);
  return (date = Date.now()) => format(date);
}

function formatToParts(this: Intl.DateTimeFormat, date: unknown = Date.now()): unknown {
  return realFormatToParts.call(this, date);
}

const eventTimes = new WeakMap<Event, number>();

/** The creation of an event cannot be observed, so an event gets the time at which its `timeStamp` is first read. */
function timeStampOf(this: Event): unknown {
  if (!eventTimes.has(this)) eventTimes.set(this, performance.now());
  return eventTimes.get(this);
}

/** These lead to `Date.now` and `performance.now`, which are virtual whenever they are installed. */
export const CLOCK_PATCHES = [
  new Patch(formats, "format", formatOf, "getter"),
  new Patch(formats, "formatToParts", formatToParts),
  new Patch(Event.prototype, "timeStamp", timeStampOf, "getter"),
];
