import { clientActor } from "../../../sim/internal.js";
import type { Run } from "./run.js";
import type { Visible } from "./visible.js";

export const GUTTER = 64;
export const AXIS_HEIGHT = 22;
export const FAULT_ROW = 15;

/** The vertical layout of the timeline, with one lane for each client and server. */
export class SwimLanes {
  readonly top: number;
  readonly height: number;
  readonly clientHeight: number;
  /** The height of one row of operations in a client's lane. */
  readonly rowHeight: number;
  readonly serverHeight: number;
  readonly #run: Run;
  readonly #serverTop: number;

  constructor({ run, visible }: { readonly run: Run; readonly visible: Visible }, height: number) {
    const { clients, servers } = run.record;
    this.#run = run;
    this.top = AXIS_HEIGHT + visible.faultRows * FAULT_ROW + 4;
    this.height = height;
    const room = Math.max(40, height - this.top - 4);
    this.clientHeight = clients === 0 ? 0 : Math.max(3, Math.min(18 * visible.operationRows, (room * 0.34) / clients));
    this.rowHeight = this.clientHeight / visible.operationRows;
    this.#serverTop = this.top + this.clientHeight * clients + (clients === 0 ? 0 : 8);
    this.serverHeight = Math.max(8, (height - 4 - this.#serverTop) / Math.max(1, servers));
  }

  /** Returns the vertical centre of a server's or client's lane. */
  y(actor: number): number {
    if (actor >= 0) return this.#serverTop + (actor + 0.5) * this.serverHeight;
    return this.top + (-1 - actor + 0.5) * this.clientHeight;
  }

  /** Returns the vertical centre of a row in a client's lane. */
  rowY(client: number, row: number): number {
    return this.top + client * this.clientHeight + (row + 0.5) * this.rowHeight;
  }

  /** Returns the row that contains `y`, within a client's lane. */
  rowAt(y: number): number {
    return Math.floor(((y - this.top) % this.clientHeight) / this.rowHeight);
  }

  /** Returns the server whose lane contains `y`, or null. */
  serverAt(y: number): number | null {
    const server = Math.floor((y - this.#serverTop) / this.serverHeight);
    return server >= 0 && server < this.#run.record.servers ? server : null;
  }

  /** Returns the actor number of the client whose lane contains `y`, or null. */
  clientAt(y: number): number | null {
    if (y < this.top || y >= this.top + this.clientHeight * this.#run.record.clients) return null;
    return clientActor(Math.floor((y - this.top) / this.clientHeight));
  }
}
