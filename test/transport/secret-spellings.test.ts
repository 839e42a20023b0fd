import { createHmac } from "node:crypto";

import { expect, test } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { authMethodsFor, type AuthPolicy } from "../../transport/auth/auth-policy.js";
import { parseUserSecret, randomUserSecret, sharedSecret, userCredential } from "../../transport/auth/credentials.js";
import type { Credential, Secret } from "../../transport/auth/credentials.js";
import { decodeHello, encodeHello, type Role } from "../../transport/handshake.js";
import { Keyring } from "../../transport/auth/keyring.js";
import { deriveKey } from "../../transport/auth/passwords.js";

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

/** Returns the role of a user that an operator has added with the secret `ofOperator`. */
function roleOfUser(ofOperator: string, ofNode: string): unknown {
  const { secret, verifier } = randomUserSecret(realRuntime(), "web", ofOperator);
  const users = { find: () => ({ role: "client", verifier }) } as const;
  return roleOf(userCredential(parseUserSecret(secret)!), "client", ofNode, users);
}

test("a line end after the secret matters to no node, client or user", () => {
  for (const ofNode of SPELLINGS) {
    for (const ofCaller of SPELLINGS) {
      expect(roleOf(sharedSecret(ofCaller), "peer", ofNode)).toBe("node");
      expect(roleOf(sharedSecret(ofCaller), "client", ofNode)).toBe("operator");
      expect(roleOf(sharedSecret(ofCaller), "client", { peer: `${SECRET}x`, client: ofNode })).toBe("client");
      expect(roleOfUser(ofCaller, ofNode)).toBe("client");
    }
    expect(roleOf(sharedSecret(`${SECRET}x`), "peer", ofNode)).toBeNull();
  }
});

test.each(FROM_UTF16_FILES)("the secret of a file in UTF-16 matches only itself: %j", (secret) => {
  expect(roleOf(sharedSecret(secret), "peer", secret)).toBe("node");
  expect(roleOfUser(secret, secret)).toBe("client");
  expect(roleOf(sharedSecret(secret), "peer", SECRET)).toBeNull();
  expect(roleOf(sharedSecret(SECRET), "peer", secret)).toBeNull();
});

test("the keys that seal stored data are those of earlier releases", () => {
  const keyOf = (secret: string): Buffer => createHmac("sha256", secret).update("key for sealing\n").digest();
  for (const secret of [...SPELLINGS, ...FROM_UTF16_FILES]) {
    expect(deriveKey(secret, "sealing")).toEqual(keyOf(SECRET));
    // A client must not be able to derive the key.
    expect(deriveKey({ peer: secret, client: `${SECRET}\r` }, "sealing")).toEqual(keyOf(secret));
  }
});

test("a client secret that differs from the node secret only in its line end grants no more than a client's rights", () => {
  const secret = { peer: SECRET, client: `${SECRET}\n` };
  for (const spelling of SPELLINGS.slice(1)) {
    expect(roleOf(sharedSecret(spelling), "peer", secret)).toBeNull();
    expect(roleOf(sharedSecret(spelling), "client", secret)).toBe("client");
  }
});
