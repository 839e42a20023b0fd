// Computes where the visualizer's animated view draws each server, client and message.

export interface Point {
  readonly x: number;
  readonly y: number;
}

const CLIENT_WIDTH = 112;
const CLIENT_HEIGHT = 58;
/** The height that is reserved for the role below a server, and for the crown above a leader. */
const LABEL_HEIGHT = 34;
const GAP = 16;
/** The height that is reserved for the two lines of state above a shard group. */
const CAPTION_HEIGHT = 50;
/** The rows of shard groups and clients span at most this height, however tall the picture is. */
const TALLEST_ROWS = 520;

/** Returns evenly spaced points on a circle, the first at the top. Both coordinates are scaled to span -1 to 1. */
function ringOf(count: number): Point[] {
  if (count === 1) return [{ x: 0, y: 0 }];
  const angles = Array.from({ length: count }, (_, i) => (2 * Math.PI * i) / count - Math.PI / 2);
  const stretch = (values: readonly number[]): number[] => {
    const min = Math.min(...values);
    const max = Math.max(...values);
    return values.map((value) => (max - min < 1e-9 ? 0 : (2 * (value - min)) / (max - min) - 1));
  };
  const xs = stretch(angles.map(Math.cos));
  const ys = stretch(angles.map(Math.sin));
  return xs.map((x, i) => ({ x, y: ys[i] as number }));
}

/**
 * The layout of a picture of a given size. Servers form a ring, with the clients at the left, or below if the picture
 * is narrow. Shard groups form a row above the clients instead, because they only talk to clients.
 */
export class Places {
  readonly width: number;
  readonly height: number;
  /** The radius of a server's circle. */
  readonly radius: number;
  readonly servers: readonly Point[];
  /** The positions of the clients that are shown, by client number. */
  readonly clients: ReadonlyMap<number, Point>;
  readonly isNarrow: boolean;
  /** The scale of symbols, relative to their size in a wide picture. */
  readonly scale: number;

  constructor(width: number, height: number, servers: number, shownClients: readonly number[], isRow = false) {
    const clients = shownClients.length;
    this.width = width;
    this.height = height;
    this.isNarrow = width < 560;
    this.scale = this.isNarrow ? 0.65 : 1;
    if (isRow) {
      this.radius = Math.max(26, Math.min(56, Math.min(width, height) * 0.1));
      const margin = Math.max(0, (height - TALLEST_ROWS) / 2);
      const top = margin + CAPTION_HEIGHT + this.radius;
      const bottom = height - margin - CLIENT_HEIGHT / 2 - 4;
      this.servers = Array.from({ length: servers }, (_, i) => ({ x: (width * (i + 0.5)) / servers, y: top }));
      this.clients = new Map(
        shownClients.map((client, i) => [client, { x: (width * (i + 0.5)) / clients, y: bottom }]),
      );
      return;
    }
    const left = this.isNarrow || clients === 0 ? 0 : CLIENT_WIDTH + GAP;
    // The gap also has room for the lower half of the lowest servers' labels.
    const below = this.isNarrow ? GAP + (clients > 0 ? CLIENT_HEIGHT : 0) : 0;
    const roomX = width - left;
    const roomY = height - below;
    const smallest = Math.min(roomX, roomY);
    this.radius = Math.max(24, Math.min(64, smallest * (servers > 5 ? 0.085 : 0.1)));
    const edge = this.radius + GAP;
    const rx = roomX / 2 - edge - GAP;
    const ry = roomY / 2 - edge - (this.isNarrow ? LABEL_HEIGHT / 2 : LABEL_HEIGHT);
    const ring = ringOf(servers);
    // The ring may be wider than it is high, but only so much that it still looks like a ring.
    const a = Math.min(rx, ry * (this.isNarrow ? 2.4 : 1.35));
    const b = Math.min(ry, rx * 1.2);
    this.servers = ring.map(({ x, y }) => ({ x: left + roomX / 2 + a * x, y: roomY / 2 + b * y }));
    const slot = (client: number): Point =>
      this.isNarrow
        ? { x: (width * (client + 0.5)) / clients, y: height - CLIENT_HEIGHT / 2 - 4 }
        : { x: CLIENT_WIDTH / 2 + 8, y: height / 2 + (client - (clients - 1) / 2) * (height / (clients + 0.6)) };
    this.clients = new Map(shownClients.map((client, i) => [client, slot(i)]));
  }

  /** Returns the position of an actor. As in records, clients have negative numbers. */
  of(actor: number): Point {
    return (actor >= 0 ? this.servers[actor] : this.clients.get(-1 - actor)) ?? { x: -99, y: -99 };
  }

  /**
   * Returns the point at the fraction `part` of the path between the edges of two actors. The path is offset to one
   * side, so that messages in opposite directions do not overlap.
   */
  between(from: number, to: number, part: number): Point {
    const a = this.of(from);
    const b = this.of(to);
    const length = Math.hypot(b.x - a.x, b.y - a.y) || 1;
    const dx = (b.x - a.x) / length;
    const dy = (b.y - a.y) / length;
    const startsAt = (from >= 0 ? this.radius : CLIENT_HEIGHT * 0.6) + 8;
    const endsAt = length - (to >= 0 ? this.radius : CLIENT_HEIGHT * 0.6) - 8;
    const at = startsAt + (endsAt - startsAt) * part;
    return { x: a.x + dx * at - dy * 9, y: a.y + dy * at + dx * 9 };
  }
}

export const clientBox = { width: CLIENT_WIDTH, height: CLIENT_HEIGHT };
