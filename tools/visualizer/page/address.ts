// Converts between a moment of the visualizer and the page's address (its URL fragment), so that users can share a link
// to it. For example: `#engine=raft&servers=5&seed=1&ms=3200.5&event=412&do=...`.

import { ENGINE_NAMES, type EngineName, type Intervention } from "../../sweep/index.js";
import type { Lesson } from "../lesson.js";
import type { Change } from "./fork/fork.js";
import { FIRST_SOURCE, type Source } from "./stage/source.js";

/** The state that an address encodes, which is enough to reproduce a moment of the visualizer. */
export interface Address {
  readonly source: Source;
  /** The user's actions in the simulation, such as crashing a server. Default: those of the source. */
  readonly interventions?: readonly Intervention[] | undefined;
  /** The simulated time that the animated view shows. Without it, the view chooses where to start, and plays. */
  readonly ms?: number | undefined;
  /** The last event that has happened, since several events can share one time. */
  readonly event?: number | undefined;
  /** "off" if the user has closed the lesson's panel. */
  readonly guide?: string | undefined;
  /** The fork from which the animated view was opened. The timeline view shows it again when the user returns. */
  readonly timeline?: ForkAddress | undefined;
  /** "timeline" for the timeline view, to which the remaining fields belong. */
  readonly view?: string | undefined;
  /** Names the event by the simulator's number, as the links of 0.13.0 do. */
  readonly seq?: number | undefined;
  /** The time for which the source is simulated, in ms. Without it, a recorded run is shown as it is. */
  readonly length?: number | undefined;
  /** The changes that make a fork of the run. */
  readonly changes?: readonly Change[] | undefined;
  /** "original" if the user has switched from the fork to the original run. */
  readonly shown?: string | undefined;
  /** "both" if the original and the fork are shown side by side. */
  readonly layout?: string | undefined;
}

/** The part of an address that describes the timeline view's original run and its fork. */
export type ForkAddress = Pick<Address, "interventions" | "length" | "changes" | "shown" | "layout">;

export type Lessons = Readonly<Record<string, Lesson>>;

type PackedIntervention = [seq: number, action: Intervention["action"], atMs?: number];

/** The address is written once the view has rested this long, because browsers limit how often it may change. */
const REST_MS = 250;
let timer = 0;

export function writeAddress({ source, interventions = [], changes = [], timeline, ...moment }: Address): void {
  cancelAddress();
  const actions = interventions.map(({ seq, action, atMs }) => (atMs ? [seq, action, atMs] : [seq, action]));
  const packed = { do: pack(actions), fork: pack(changes), timeline: timeline && pack(timeline) };
  const fields = Object.entries({ ...fieldsOf(source), ...moment, ...packed });
  const given = fields.filter(([, value]) => value !== undefined);
  history.replaceState(null, "", `#${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}`);
}

export function writeAddressSoon(address: Address): void {
  cancelAddress();
  timer = window.setTimeout(() => writeAddress(address), REST_MS);
}

/** Cancels the write that `writeAddressSoon` has scheduled. */
export function cancelAddress(): void {
  clearTimeout(timer);
}

function fieldsOf(source: Source): object {
  if (source.type === "endless") return { ...source, type: undefined };
  return source.type === "lesson" ? { lesson: source.name } : {};
}

/**
 * Parses an address. `recorded` is the run that the page embeds, if any, which every address then refers to.
 * @throws Error if the address is invalid
 */
export function readAddress(hash: string, lessons: Lessons, recorded?: Source): Address {
  const parts = new URLSearchParams(hash.replace(/^#/, ""));
  const opensInTimeline = recorded !== undefined && !parts.has("ms");
  const actions = unpack(parts.get("do")) as PackedIntervention[] | undefined;
  return {
    source: recorded ?? sourceOf(parts, lessons),
    interventions: actions?.map(([seq, action, atMs]) => (atMs ? { seq, action, atMs } : { seq, action })),
    ms: numberOf(parts, "ms"),
    event: numberOf(parts, "event"),
    guide: parts.get("guide") ?? undefined,
    timeline: unpack(parts.get("timeline")) as ForkAddress | undefined,
    view: opensInTimeline ? "timeline" : (parts.get("view") ?? undefined),
    seq: numberOf(parts, "seq"),
    length: numberOf(parts, "length"),
    changes: unpack(parts.get("fork")) as Change[] | undefined,
    shown: parts.get("shown") ?? undefined,
    layout: parts.get("layout") ?? undefined,
  };
}

function sourceOf(parts: URLSearchParams, lessons: Lessons): Source {
  const name = parts.get("lesson");
  if (name !== null) {
    const lesson = lessons[name];
    if (lesson === undefined) throw new Error(`this page has no lesson "${name}"`);
    return { type: "lesson", name, lesson };
  }
  const engine = (parts.get("engine") ?? FIRST_SOURCE.engine) as EngineName;
  if (!ENGINE_NAMES.includes(engine)) throw new Error(`the engine is one of ${ENGINE_NAMES.join(", ")}`);
  const servers = numberOf(parts, "servers") ?? FIRST_SOURCE.servers;
  const seed = numberOf(parts, "seed") ?? FIRST_SOURCE.seed;
  return { type: "endless", engine, servers, seed, members: numberOf(parts, "members") };
}

function numberOf(parts: URLSearchParams, name: string): number | undefined {
  if (!parts.has(name)) return undefined;
  const value = Number(parts.get(name));
  if (Number.isFinite(value)) return value;
  throw new Error(`${name} in the address must be a number`);
}

/** Encodes a value as base64 JSON. Plain JSON would be much longer in a URL, because its punctuation needs escapes. */
function pack(value: object): string | undefined {
  if (Object.keys(value).length === 0) return undefined;
  return btoa(String.fromCodePoint(...new TextEncoder().encode(JSON.stringify(value)))).replace(/=+$/, "");
}

function unpack(text: string | null): unknown {
  if (text === null) return undefined;
  try {
    return JSON.parse(new TextDecoder().decode(Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0))));
  } catch {
    throw new Error("its list of actions is incomplete; copy the whole link");
  }
}
