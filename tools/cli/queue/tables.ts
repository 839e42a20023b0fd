// The tables of `kvraft queue`.

import type { Counts, QueueStatus, TaskInfo, WorkerInfo } from "../../../queue/index.js";
import { visibleLine } from "../../../runtime/index.js";
import { count } from "../../../server/health/figures.js";
import { durationCell, nameCell } from "../survey/cells.js";
import { table } from "../table.js";

/** --json has the whole of a task's data and error. */
const MAX_DATA_LENGTH = 80;
const MAX_ERROR_LENGTH = 200;

export interface QueueSummary extends Counts, QueueStatus {
  readonly name: string;
}

export function queuesTable(queues: readonly QueueSummary[]): string {
  const rows = queues.map(({ name, ready, delayed, running, dead, waitMs, workers, paused }) => [
    nameCell(name),
    ...[ready, delayed, running, dead].map(count),
    ready === 0 ? "-" : durationCell(waitMs),
    count(workers.length),
    paused ? "paused" : "",
  ]);
  return table([["queue", "ready", "delayed", "running", "dead", "wait", "workers"], ...rows]);
}

const workerCell = ({ host, pid }: WorkerInfo): string => (host === undefined ? "(unknown)" : `${host}:${pid}`);

export function workersTable(workers: readonly WorkerInfo[]): string {
  if (workers.length === 0) return "no workers";
  const rows = workers.map((worker) => [
    workerCell(worker),
    count(worker.running),
    worker.concurrency === 0 ? "closing or stuck" : count(worker.concurrency),
  ]);
  return table([["worker", "running", "concurrency"], ...rows]);
}

/** Each task has a row, and its last error a line below that. */
export function tasksTable(tasks: readonly TaskInfo<unknown>[], nowMs: number): string {
  const rows = tasks.map(({ id, state, attempt, worker, sinceMs, dueMs, data }) => {
    const timeMs = state === "running" ? sinceMs : dueMs;
    const time = timeMs === undefined ? "-" : durationCell(Math.abs(nowMs - timeMs));
    return [
      nameCell(id),
      state,
      state === "delayed" ? `in ${time}` : `for ${time}`,
      count(attempt),
      worker === undefined ? "-" : workerCell(worker),
      shortened(JSON.stringify(data), MAX_DATA_LENGTH),
    ];
  });
  const [headings, ...lines] = table([["id", "state", "time", "attempt", "worker", "data"], ...rows]).split("\n");
  const errorLinesOf = ({ error }: TaskInfo<unknown>): string[] =>
    error ? [`  ${shortened(error, MAX_ERROR_LENGTH)}`] : [];
  return [headings, ...tasks.flatMap((task, i) => [lines[i], ...errorLinesOf(task)])].join("\n");
}

function shortened(text: string, length: number): string {
  const start = text.slice(0, length).replace(/[\ud800-\udbff]$/, "");
  return visibleLine(start) + (start.length < text.length ? "…" : "");
}
