// The swim lanes of the visualizer's timeline view. A program is a process of a user's test, which has a lane in place
// of a client. "Folded" servers are hidden.

import { clientActor } from "../../../../sim/internal.js";
import type { Message, Run } from "../run.js";
import type { Viewport } from "./viewport.js";
import type { Visible } from "./visible.js";

/** The width of the column of names at the left. This and the next two are in pixels. */
export const GUTTER = 64;
export const AXIS_HEIGHT = 22;
export const FAULT_ROW = 15;

/**
 * A program's lane has a row for its name, starts and exits, then for its TCP and output if any, and then for its
 * operations. The first three have negative numbers, because the rows of operations count from 0.
 */
export const LIFE_ROW = -3;
export const TCP_ROW = -2;
export const OUTPUT_ROW = -1;
const PROGRAM_ROW_HEIGHT = 18;
const LEAST_SERVER_HEIGHT = 36;

/** The vertical layout of the timeline, with one lane for each client and server. */
export class SwimLanes {
  readonly top: number;
  readonly height: number;
  /** The height that the programs need. The lanes of other runs shrink to fit, and need none. */
  readonly leastHeight: number;
  /** The height of one row of operations in a client's lane. */
  readonly rowHeight: number;
  readonly serverHeight: number;
  readonly areServersFolded: boolean;
  readonly #run: Run;
  /** The rows above the operations, by client. */
  readonly #headRows: readonly (readonly number[])[];
  /** The top of each client's lane, and then the bottom of the last. */
  readonly #tops: number[];
  readonly #serverTop: number;

  constructor(
    { run, visible }: { readonly run: Run; readonly visible: Visible },
    height: number,
    { fromMs, toMs }: Viewport,
    areServersFolded: boolean,
  ) {
    const { clients, servers } = run.record;
    this.#run = run;
    this.top = AXIS_HEIGHT + visible.faultRows * FAULT_ROW + 4;
    this.height = height;
    this.areServersFolded = areServersFolded;
    const room = Math.max(40, height - this.top - 4);
    this.rowHeight = run.hasPrograms ? PROGRAM_ROW_HEIGHT : Math.max(3, Math.min(18, (room * 0.34) / clients));
    this.#headRows = visible.programs.map(({ output, writes }) => [
      LIFE_ROW,
      ...(writes === null ? [] : [TCP_ROW]),
      ...(output.length > 0 ? [OUTPUT_ROW] : []),
    ]);
    let bottom = this.top;
    this.#tops = [bottom];
    for (const [client, rows] of visible.operations.entries()) {
      // A lane has only the rows that are in use in the visible range, so that one burst does not make it tall
      // everywhere. With a limit of 0, `within` returns null if the row has any operation in the range.
      const last = run.hasPrograms ? rows.findLastIndex((row) => row.within(fromMs, toMs, 0) === null) : 0;
      bottom += (last + 1 + (this.#headRows[client]?.length ?? 0)) * this.rowHeight + (run.hasPrograms ? 6 : 0);
      this.#tops.push(bottom);
    }
    this.#serverTop = bottom + (clients === 0 ? 0 : 8);
    this.serverHeight = Math.max(8, (height - 4 - this.#serverTop) / Math.max(1, servers));
    this.leastHeight = run.hasPrograms ? this.#serverTop + (areServersFolded ? 14 : servers * LEAST_SERVER_HEIGHT) : 0;
  }

  /** Returns the top and the height of a server's or client's lane. */
  band(actor: number): [top: number, height: number] {
    if (actor >= 0) return [this.#serverTop + actor * this.serverHeight, this.serverHeight];
    const [top = 0, bottom = 0] = this.#tops.slice(-1 - actor, 1 - actor);
    return [top, bottom - top];
  }

  /** Returns the vertical centre of a server's or client's lane. */
  y(actor: number): number {
    const [top, height] = this.band(actor);
    return top + height / 2;
  }

  /** Returns the vertical centre of a row in a client's lane. */
  rowY(client: number, row: number): number {
    const head = this.#headRows[client] ?? [];
    const place = row < 0 ? head.indexOf(row) : head.length + row;
    return (this.#tops[client] as number) + (place + 0.5) * this.rowHeight;
  }

  /** Returns the heights at which a message's arrow starts and ends. */
  arrowYs(message: Message): [from: number, to: number] {
    const { from, to } = message;
    if (!this.#run.isTcp(message)) return [this.y(from), this.y(to)];
    // The arrow joins the edges of the rows, so that it does not cover their texts.
    const edge = (Math.sign(from - to) * this.rowHeight) / 3;
    return [this.rowY(-1 - from, TCP_ROW) + edge, this.rowY(-1 - to, TCP_ROW) - edge];
  }

  /** Returns the row that contains `y`, within a client's lane. */
  rowAt(y: number): number {
    const client = this.#tops.findLastIndex((top) => top <= y);
    const place = Math.floor((y - (this.#tops[client] ?? 0)) / this.rowHeight);
    const head = this.#headRows[client] ?? [];
    return head[place] ?? place - head.length;
  }

  /** Returns the server whose lane contains `y`, or null. */
  serverAt(y: number): number | null {
    const server = Math.floor((y - this.#serverTop) / this.serverHeight);
    return !this.areServersFolded && server >= 0 && server < this.#run.record.servers ? server : null;
  }

  /** Returns the actor number of the client whose lane contains `y`, or null. */
  clientAt(y: number): number | null {
    const below = this.#tops.findIndex((top) => top > y);
    return below < 1 ? null : clientActor(below - 1);
  }
}
