// Converts between a moment of the visualizer's animated view and a URL fragment, so that users can share a link to it.

import { ENGINE_NAMES, type EngineName, type Intervention } from "../../../sweep/index.js";
import type { Lesson } from "../../lesson.js";
import { FIRST_SOURCE, type Source } from "./source.js";

/** The state that a URL encodes, which is enough to reproduce a moment of the visualizer. */
export interface Scene {
  readonly source: Source;
  /** The user's actions in the simulation, such as crashing a server. */
  readonly interventions: readonly Intervention[];
  /** The simulated time to show. If it is null, the visualizer chooses where to start. */
  readonly ms: number | null;
}

export type Lessons = Readonly<Record<string, Lesson>>;

/** Encodes a value for a URL as base64 JSON. Plain JSON would be much longer, because its punctuation needs escapes. */
const pack = (value: unknown): string =>
  btoa(String.fromCodePoint(...new TextEncoder().encode(JSON.stringify(value)))).replace(/=+$/, "");
const unpack = (text: string): unknown =>
  JSON.parse(new TextDecoder().decode(Uint8Array.from(atob(text), (letter) => letter.codePointAt(0) ?? 0)));

/**
 * Returns a URL fragment such as `#engine=raft&servers=5&seed=1&ms=3200&do=...`, or "" for a recorded plan, which no
 * URL can name.
 */
export function addressOf({ interventions, ms, source }: Scene): string {
  if (source.type === "plan") return "";
  const { type, ...scenario } = source;
  const parts = new URLSearchParams(
    type === "lesson"
      ? { lesson: source.name }
      : Object.entries(scenario).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])),
  );
  if (ms !== null) parts.set("ms", String(Math.round(ms * 10) / 10));
  if (interventions.length > 0) parts.set("do", pack(interventions.map(({ action, seq }) => [seq, action])));
  return `#${parts}`;
}

/** Parses a URL fragment. Missing fields get their defaults. @throws Error if the fragment is invalid */
export function readAddress(hash: string, lessons: Lessons): Scene {
  const parts = new URLSearchParams(hash.replace(/^#/, ""));
  const number = (name: string, otherwise: number): number => {
    const value = Number(parts.get(name) ?? otherwise);
    if (Number.isFinite(value)) return value;
    throw new Error(`${name} in the address must be a number`);
  };
  const done = (parts.has("do") ? unpack(parts.get("do") as string) : []) as [number, Intervention["action"]][];
  const ms = parts.has("ms") ? number("ms", 0) : null;
  return {
    source: sourceOf(parts, number, lessons),
    interventions: done.map(([seq, action]) => ({ seq, action })),
    ms,
  };
}

function sourceOf(
  parts: URLSearchParams,
  number: (name: string, otherwise: number) => number,
  lessons: Lessons,
): Source {
  const name = parts.get("lesson");
  if (name !== null) {
    const lesson = lessons[name];
    if (lesson === undefined) throw new Error(`this page has no lesson "${name}"`);
    return { type: "lesson", name, lesson };
  }
  const engine = (parts.get("engine") ?? FIRST_SOURCE.engine) as EngineName;
  if (!ENGINE_NAMES.includes(engine)) throw new Error(`the engine is one of ${ENGINE_NAMES.join(", ")}`);
  return {
    type: "endless",
    engine,
    servers: number("servers", FIRST_SOURCE.servers),
    seed: number("seed", FIRST_SOURCE.seed),
    members: parts.has("members") ? number("members", 0) : undefined,
  };
}
