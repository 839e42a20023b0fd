// Reads the terminal demo's scripts. A script has the events of a lesson of the visualizer (see lesson.ts), either one
// per line or in a lesson's JSON.

import { createScanner, findNodeAtLocation, parseTree } from "jsonc-parser";

import { integer, InvalidArgumentError, oneOf } from "../../runtime/index.js";
import { readBytes } from "../../runtime/input/files.js";
import { decodeText } from "../../runtime/input/text.js";
import { ENGINE_NAMES, type Intervention, type Plan } from "../sweep/index.js";
import { parseLesson } from "./lesson-files.js";
import {
  checkScenario,
  LATEST_EVENT_MS,
  MOST_SERVERS,
  planOfScenario,
  type Scenario,
  type ScriptEvent,
} from "./lesson.js";
import { isCall, mentionsLeader, nameLeaders, withAnyLeader } from "./script-leaders.js";
import { QUOTED } from "./sentences.js";

export interface ScriptPlan {
  /** If the script says "the leader", this lacks the events from there on. `planOfScript` adds them. */
  readonly plan: Plan;
  /** Present only if the script says "the leader". */
  readonly source?: Source;
  /** The number of the script's own clients. Any further clients of the run only check it. */
  readonly clients: number;
}

export interface Source {
  readonly scenario: Scenario;
  /** The line number of each event. */
  readonly lines: readonly number[];
}

const DEFAULT_SERVERS = 3;
/** An event without a time comes this long after the previous one. */
const DEFAULT_GAP_MS = 1000;

const MAX_LINE_LENGTH = 1000;
const LINE_BREAK = /\r\n?|\n/;
/** Two slashes inside a key begin no comment. */
const COMMENT = /#.*|(?<! (?:puts|appends|reads|gets|deletes)\s+\S+)\/\/.*/;
/** Matches a quoted value too, so that nothing inside it counts as a comment or as spacing. */
const VALUE_OR_SPACING = new RegExp(`(${QUOTED})|${COMMENT.source}|\\s+`, "g");
const SETTING = /^(servers|members|engine):? (.*)$/;
const TIMED_EVENT = /^(\d+(?:\.\d+)?) ?(ms|s)?:? (.+)$/;

/**
 * Reads a script. `servers` overrides its number of servers.
 * @throws InvalidArgumentError that names the file, and the line if one is wrong
 */
export function readScript(file: string, servers?: number): ScriptPlan {
  try {
    return parseScript(readBytes(file), servers);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const isAbsent = code === "ENOENT" || code === "EISDIR";
    const problem = isAbsent ? "no such file; to write a script, copy examples/scripts/lost-reply.txt" : message;
    // The message may quote the file, whose control characters must not reach the terminal.
    throw new InvalidArgumentError(`${file}: ${problem}`.replaceAll(/\p{Cc}/gu, "?"));
  }
}

/** Like `readScript`, for the contents of a file. */
export function parseScript(bytes: Uint8Array, servers?: number): ScriptPlan {
  const text = decodeText(bytes);
  const { scenario, lines } = isJson(text) ? parseJson(text) : parseLines(text);
  if (scenario.sharded === true) throw new InvalidArgumentError("the demo has no shards; open this with `kvraft play`");
  if (lines.length === 0) throw new InvalidArgumentError('nothing happens; add an event such as "300 c0 puts x 1"');
  const sized = { ...scenario, servers: integer(1, MOST_SERVERS)(servers ?? scenario.servers, "--servers") };
  const source = { scenario: sized, lines };
  const firstMention = sized.happens.findIndex(mentionsLeader);
  const plan = planUpTo(source, sized.happens, firstMention < 0 ? Infinity : firstMention);
  return { plan: allowRepeatedValues(plan), clients: plan.clients.length, ...(firstMention >= 0 && { source }) };
}

/**
 * Returns the whole plan of a script for a seed. @throws InvalidArgumentError that names the line, if no server leads
 * then
 */
export async function planOfScript({ plan, source }: ScriptPlan, seed: number): Promise<Plan> {
  if (source === undefined) return { ...plan, seed };
  const seeded = (happens: readonly ScriptEvent[], end: number): Plan => ({
    ...allowRepeatedValues(planUpTo(source, happens, end)),
    seed,
  });
  return seeded(await nameLeaders(source.scenario.happens, seeded, placeIn(source)), Infinity);
}

function planUpTo(source: Source, happens: readonly ScriptEvent[], end: number): Plan {
  const scenario = { ...source.scenario, happens: happens.map(([atMs, what]) => [atMs, withAnyLeader(what)] as const) };
  const isSkipped = (index: number): boolean => index >= end && !isCall(happens[index] as ScriptEvent);
  // An error quotes the sentence with a server's name, so the place adds what the script says.
  const placeOf = (index: number): string => {
    const written = source.scenario.happens[index] as ScriptEvent;
    const [, what] = written;
    return placeIn(source)(index) + (mentionsLeader(written) ? ` (${what})` : "");
  };
  return planOfScenario(scenario, "script", placeOf, isSkipped);
}

function placeIn({ lines }: Source): (index: number) => string {
  return (index) => `line ${lines[index]}`;
}

/** Whether a brace comes first, apart from comments. */
function isJson(text: string): boolean {
  const scanner = createScanner(text, /* ignoreTrivia */ true);
  scanner.scan();
  return text[scanner.getTokenOffset()] === "{";
}

function parseJson(text: string): Source {
  const scenario = checkScenario(parseLesson(text), "");
  const root = parseTree(text);
  const events = (root && findNodeAtLocation(root, ["happens"])?.children) ?? [];
  let line = 1;
  const lines = events.map(({ offset }, i) => {
    line += text.slice(events[i - 1]?.offset, offset).split(LINE_BREAK).length - 1;
    return line;
  });
  return { scenario, lines };
}

function parseLines(text: string): Source {
  const settings: { servers?: number; members?: number; engine?: "raft" | "paxos" } = {};
  const happens: ScriptEvent[] = [];
  const lines: number[] = [];
  for (const [index, written] of text.split(LINE_BREAK).entries()) {
    const place = `line ${index + 1}`;
    if (written.length > MAX_LINE_LENGTH) {
      throw new InvalidArgumentError(`${place} has more than ${MAX_LINE_LENGTH} characters; write one event on each`);
    }
    const line = written.replaceAll(VALUE_OR_SPACING, (_, value?: string) => value ?? " ").trim();
    if (line === "") continue;
    const [, name, value = ""] = SETTING.exec(line) ?? [];
    if (name === "engine") {
      settings.engine = oneOf(ENGINE_NAMES)(value, `${place}: engine`);
    } else if (name === "servers" || name === "members") {
      settings[name] = integer(1, MOST_SERVERS)(/^\d+$/.test(value) ? Number(value) : value, `${place}: ${name}`);
    } else {
      happens.push(parseEvent(line, place, happens.at(-1)?.[0] ?? 0));
      lines.push(index + 1);
    }
  }
  return { scenario: { servers: DEFAULT_SERVERS, ...settings, happens }, lines };
}

function parseEvent(line: string, place: string, previousMs: number): ScriptEvent {
  const [, time, unit, what = line] = TIMED_EVENT.exec(line) ?? [];
  let atMs = previousMs + DEFAULT_GAP_MS;
  if (time !== undefined) atMs = unit === "s" ? Math.round(Number(time) * 1000) : Number(time);
  return [integer(0, LATEST_EVENT_MS, "ms")(atMs, `${place}: the time`), what];
}

/**
 * The simulator's checks take a repeated letter in a value for an append that was applied twice. They exempt the keys
 * that an intervention (an action added by hand) has used. So if a script repeats a character, one more client reads
 * each key with appends in an intervention at the start. The linearizability checker still covers those keys.
 */
function allowRepeatedValues(plan: Plan): Plan {
  const operations = plan.clients.flatMap((client) => client.operations);
  const written = operations.map(({ value }) => value).join("");
  const keys = new Set(operations.filter(({ kind }) => kind === "append").map(({ key }) => key));
  if (keys.size === 0 || new Set(written).size === written.length) return plan;
  const client = plan.clients.length;
  const interventions = [...keys].map((key): Intervention => ({
    seq: 1,
    action: { type: "operation", client, kind: "read", key },
  }));
  return { ...plan, clients: [...plan.clients, { operations: [] }], interventions };
}
