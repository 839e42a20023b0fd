import * as fc from "fast-check";
import { expect, test } from "vitest";

import { concatBytes, KvraftError } from "../../runtime/index.js";
import { joinChunks, splitChunks } from "../../service/internal.js";
import { outcome } from "./bits.js";
import { holds } from "./property.js";
import { entries, partsOf, Replica } from "./sessions.shared.js";

test("a truncated snapshot is rejected, and the state stays unchanged", () => {
  holds(
    fc.property(entries, fc.nat(), (list, at) => {
      const replica = new Replica();
      for (const [i, next] of list.entries()) replica.apply(next, i + 1);
      const { snapshot } = replica;
      const beginning = snapshot.subarray(0, at % snapshot.length);
      expect(outcome(() => replica.sessions.restore(partsOf([beginning])))).toBeInstanceOf(KvraftError);
      expect(replica.snapshot).toEqual(snapshot);
    }),
    300,
  );
});

test("a snapshot's chunks are recovered wherever its stream is split", () => {
  const part = fc.uint8Array({ maxLength: 20 });
  holds(
    fc.property(fc.array(part, { maxLength: 6 }), fc.integer({ min: 1, max: 30 }), (parts, size) => {
      const stream = concatBytes(joinChunks(parts));
      const pieces = Array.from({ length: Math.ceil(stream.length / size) }, (_, i) =>
        stream.subarray(i * size, (i + 1) * size),
      );
      expect(splitChunks(pieces)).toEqual(parts);
      expect(splitChunks([new Uint8Array(0), ...pieces])).toEqual(parts);
    }),
    300,
  );
});
