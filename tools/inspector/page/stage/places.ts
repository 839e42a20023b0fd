export interface Point {
  readonly x: number;
  readonly y: number;
}

const CLIENT_WIDTH = 112;
const CLIENT_HEIGHT = 58;
/** Below each server stands its role, above a leader its crown. */
const LABEL_HEIGHT = 34;
const GAP = 16;
/** Two lines above each group tell its state. */
const CAPTION_HEIGHT = 50;
/** In a taller picture, the groups and the clients do not move further apart. */
const TALLEST_ROWS = 520;

/** Points on a circle, the first at the top, moved and stretched so that they reach from -1 to 1 both ways. */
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
 * The positions in a picture of this size. Servers stand in a ring, with the clients at the left, or below if it is narrow.
 * The groups of a sharded store stand in a row above the clients, because they only talk to clients.
 */
export class Places {
  readonly width: number;
  readonly height: number;
  /** Of a server. */
  readonly radius: number;
  readonly servers: readonly Point[];
  /** The clients that are shown, by their numbers. */
  readonly clients: ReadonlyMap<number, Point>;
  readonly isNarrow: boolean;
  /** How large signs are beside those of a large picture. */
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
    const below = this.isNarrow && clients > 0 ? CLIENT_HEIGHT + GAP : 0;
    const roomX = width - left;
    const roomY = height - below;
    const smallest = Math.min(roomX, roomY);
    this.radius = Math.max(24, Math.min(64, smallest * (servers > 5 ? 0.085 : 0.1)));
    const edge = this.radius + GAP;
    const rx = roomX / 2 - edge - GAP;
    const ry = roomY / 2 - edge - (this.isNarrow ? LABEL_HEIGHT / 2 : LABEL_HEIGHT);
    const ring = ringOf(servers);
    // Wider than high, but no more than looks like a ring.
    const a = Math.min(rx, ry * (this.isNarrow ? 2.4 : 1.35));
    const b = Math.min(ry, rx * 1.2);
    this.servers = ring.map(({ x, y }) => ({ x: left + roomX / 2 + a * x, y: roomY / 2 + b * y }));
    const slot = (client: number): Point =>
      this.isNarrow
        ? { x: (width * (client + 0.5)) / clients, y: height - CLIENT_HEIGHT / 2 - 4 }
        : { x: CLIENT_WIDTH / 2 + 8, y: height / 2 + (client - (clients - 1) / 2) * (height / (clients + 0.6)) };
    this.clients = new Map(shownClients.map((client, i) => [client, slot(i)]));
  }

  /** Of an actor as records number them: clients are negative. */
  of(actor: number): Point {
    return (actor >= 0 ? this.servers[actor] : this.clients.get(-1 - actor)) ?? { x: -99, y: -99 };
  }

  /** A point of the way from one to another: `part` 0 at the edge of the first. Those who come the other way pass beside it. */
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
