// @module-tag quick

import { describe, expect, test } from "vitest";

import { Messenger } from "../../consensus/messenger.js";
import { SnapshotBlob } from "../../runtime/index.js";
import { HEADER_BYTES } from "../../storage/format.js";
import { BlockChecksums, DataFile } from "../../storage/snapshots/snapshot-file.js";

const BYTES = Uint8Array.of(1, 2, 3);
const ENGINE = {
  name: "Test",
  wire: { methods: new Map([["Learn", "learn"]]), decodeRequest: () => ({}), encode: (message) => message },
  senderOf: () => 1,
  filled: (message, data) => ({ ...message, data }),
};

/**
 * A server with a snapshot file, of which `read` plays the disk. A peer has asked for a chunk, and the reply is held
 * back.
 */
function askedForChunk(read = async () => BYTES) {
  const checksums = new BlockChecksums();
  checksums.add(BYTES);
  const file = new DataFile("snapshot", { read, close: async () => {} }, checksums);
  const damage = [];
  file.onDamage = (error) => damage.push(error.offset);
  const options = { peers: { accepts: () => true }, gate: { isOpen: true }, step() {} };
  const messenger = new Messenger(ENGINE, { me: 0 }, options);
  const reply = messenger.service.handlers.get("Learn")({});
  const release = () => {
    messenger.reply(1, {}, { data: SnapshotBlob.inFile(file, BYTES.length), offset: 0, length: BYTES.length });
    return reply;
  };
  return { file, damage, release };
}

describe("a reply with a chunk of a snapshot file", () => {
  test("has the file's bytes", async () => {
    expect(await askedForChunk().release()).toEqual({ data: BYTES });
  });

  test("is refused as busy if the file was closed while the reply waited", async () => {
    const { file, release } = askedForChunk();
    await file.close();
    await expect(release()).rejects.toMatchObject({ code: "BUSY" });
  });

  test("reports no damage if the file was closed during the read, and its descriptor reused", async () => {
    const { file, damage, release } = askedForChunk(() => file.close().then(() => Uint8Array.of(7, 8, 9)));
    await expect(release()).rejects.toMatchObject({ code: "BUSY" });
    expect(damage).toEqual([]);
  });

  test("reports wrong bytes in an open file", async () => {
    const { damage, release } = askedForChunk(async () => Uint8Array.of(7, 8, 9));
    await expect(release()).rejects.toMatchObject({ name: "CorruptLogError" });
    expect(damage).toEqual([HEADER_BYTES]);
  });
});
