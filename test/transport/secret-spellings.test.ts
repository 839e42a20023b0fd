import { expect, test } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { authMethodsFor, type AuthPolicy } from "../../transport/auth/auth-policy.js";
import { parseUserSecret, randomUserSecret, sharedSecret, userCredential } from "../../transport/auth/credentials.js";
import type { Credential, Secret } from "../../transport/auth/credentials.js";
import { decodeHello, encodeHello, type Role } from "../../transport/handshake.js";
import { Keyring } from "../../transport/auth/keyring.js";

const SECRET = "0123456789abcdef";
const SPELLINGS = [SECRET, `${SECRET}\n`, `${SECRET}\r\n`];
const FROM_UTF16_FILES = [
  Buffer.from(`\ufeff${SECRET}\r\n`, "utf16le"),
  Buffer.from(`${SECRET}\n`, "utf16le").swap16(),
].map((bytes) => bytes.toString().trim());

/** Runs both proofs of a handshake. Returns the role that the node grants, or null if either side refuses the other. */
function roleOf(own: Credential, role: Role, secret: Secret, users?: AuthPolicy["users"]): unknown {
  const names = { clusterId: "c", role, name: "web", expectNodeId: "", engine: "raft" };
  const text = encodeHello({ ...names, ...own, maxFrameBytes: 10_000, nonce: new Uint8Array(32) });
  const methods = authMethodsFor(
    decodeHello(text),
    { keyring: new Keyring({ secret }), timeOfDay: () => 0, users },
    undefined,
  );
  const found = methods.find(({ credential }) => credential.check("caller", text, own.prove("caller", text)));
  if (found === undefined || !own.check("called", text, found.credential.prove("called", text))) return null;
  return (found.caller as { role: string }).role;
}

test(
  "neither a line end nor the encoding of the secret's file matters to a node, client or user",
  { tags: "slow" },
  () => {
    for (const ofNode of [...SPELLINGS, ...FROM_UTF16_FILES]) {
      for (const ofCaller of [...SPELLINGS, ...FROM_UTF16_FILES]) {
        expect(roleOf(sharedSecret(ofCaller), "peer", ofNode)).toBe("node");
        expect(roleOf(sharedSecret(ofCaller), "client", ofNode)).toBe("operator");
        expect(roleOf(sharedSecret(ofCaller), "client", { peer: `${SECRET}x`, client: ofNode })).toBe("client");
        const { secret, verifier } = randomUserSecret(realRuntime(), "web", ofCaller);
        const users = { find: () => ({ role: "client", verifier }) } as const;
        expect(roleOf(userCredential(parseUserSecret(secret)!), "client", ofNode, users)).toBe("client");
      }
      expect(roleOf(sharedSecret(`${SECRET}x`), "peer", ofNode)).toBeNull();
    }
  },
);

test("a client secret that differs from the node secret only in its line end grants no more than a client's rights", () => {
  const secret = { peer: SECRET, client: `${SECRET}\n` };
  for (const spelling of SPELLINGS.slice(1)) {
    expect(roleOf(sharedSecret(spelling), "peer", secret)).toBeNull();
    expect(roleOf(sharedSecret(spelling), "client", secret)).toBe("client");
  }
});
