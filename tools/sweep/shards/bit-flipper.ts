// A fault of simulated sharded stores. It flips bits in the parts (chunks) of a shard that is being copied, beyond the
// reach of the transport's own checks, as bad memory in the copying process would.

import type { Random } from "../../../runtime/index.js";
import { OkReplyAt, RequestArgsAt } from "../../../service/internal.js";
import { ExportPartAt, InstallAt, ShardKind } from "../../../shards/internal.js";
import type { Damage } from "../plan/shards.js";

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
/** Returns the first command, query or result of a batch. */
const firstIn = (batch: unknown): readonly unknown[] => listOf(listOf(batch)[0]);

export class BitFlipper {
  hasFlipped = false;
  readonly #damages: readonly Damage[];
  readonly #random: Random;
  readonly #onDamage: () => void;
  /** The parts seen so far: read from the old owner (`export`), and sent to the new one (`install`). */
  readonly #parts = { export: 0, install: 0 };

  constructor(damages: readonly Damage[], random: Random, onDamage: () => void) {
    this.#damages = damages;
    this.#random = random;
    this.#onDamage = onDamage;
  }

  /** Makes a call, and damages its arguments or its reply if the plan says so. */
  call(args: unknown, send: (args: unknown) => Promise<unknown>): Promise<unknown> {
    if (this.#damages.length === 0) return send(args);
    const request = listOf(args);
    const slots = listOf(request[RequestArgsAt.slots]);
    const command = firstIn(slots);
    if (command[0] === ShardKind.install && command[InstallAt.checksum] !== undefined) {
      return send(request.with(RequestArgsAt.slots, slots.with(0, this.#damage("install", command, InstallAt.bytes))));
    }
    const [queries] = request;
    const [queryKind] = firstIn(queries);
    if (queryKind !== ShardKind.export) return send(args);
    return send(args).then((reply) => {
      const fields = listOf(reply);
      const answers = listOf(fields[OkReplyAt.answers]);
      const part = firstIn(answers);
      if (!(part[ExportPartAt.bytes] instanceof Uint8Array)) return reply;
      return fields.with(OkReplyAt.answers, answers.with(0, this.#damage("export", part, ExportPartAt.bytes)));
    });
  }

  #damage(on: Damage["on"], fields: readonly unknown[], at: number): readonly unknown[] {
    const bytes = new Uint8Array(fields[at] as Uint8Array);
    if (bytes.length === 0) return fields;
    const nth = ++this.#parts[on];
    if (!this.#damages.some((damage) => damage.on === on && damage.nth === nth)) return fields;
    const position = this.#random.int(0, bytes.length - 1);
    bytes[position] = (bytes[position] as number) ^ (1 << this.#random.int(0, 7));
    this.hasFlipped = true;
    this.#onDamage();
    return fields.with(at, bytes);
  }
}
