import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import { BadMessageError } from "../../consensus/index.js";
import { FULL } from "../harness/runner/size.js";
import { outcome } from "./bits.js";
import { SUBJECTS } from "./engines.js";
import { sizedTests } from "./engines.shared.js";
import { holds } from "./property.js";
import { nonsense } from "./raft-messages.js";

sizedTests(FULL);

describe.each(SUBJECTS)("$name", (subject) => {
  const { anyReply, anyRequest, wire } = subject;
  const request = anyRequest([0, 1, 2]);
  const types = [...new Set(wire.methods.values())];
  /** A request that a reply may answer. */
  const askedBy = (reply: string): string => types.find((type) => `${type}Reply` === reply)!;

  test("malformed messages are rejected with a typed error: junk, an invalid field, a missing last field", () => {
    const refused = (read: () => unknown): void => expect(outcome(read)).toBeInstanceOf(BadMessageError);
    holds(
      fc.property(request, anyReply, nonsense, fc.nat(), fc.anything(), (message, reply, junk, at, anything) => {
        const asked = wire.encode(message);
        const answered = wire.encode(reply);
        refused(() => wire.decodeRequest(message.type, asked.with(at % asked.length, junk)));
        // Only an optional field may be null.
        const isFine = junk === null && "snapshot" in reply && at % answered.length === answered.length - 1;
        if (!isFine) refused(() => wire.decodeReply(askedBy(reply.type), answered.with(at % answered.length, junk)));
        refused(() => wire.decodeRequest(message.type, asked.slice(0, at % asked.length)));
        for (const read of ["decodeRequest", "decodeReply"] as const) {
          const result = outcome<unknown>(() => wire[read](message.type, anything));
          // A list of integers may be a valid message by chance.
          if (!(result instanceof BadMessageError)) expect(Array.isArray(anything)).toBe(true);
        }
      }),
      1000,
    );
  });
});
