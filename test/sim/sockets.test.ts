// @module-tag quick

import { expect, test } from "vitest";

import type { Socket } from "../../runtime/index.js";
import { LinkNetwork, simulate } from "../../sim/index.js";
import { socketsOf } from "../../sim/net/index.js";
import { SEED } from "../harness/runner/depth.js";

const MIB = 1 << 20;

test("a destroyed socket still sends what is in the kernel's buffer, and nothing more", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const network = new LinkNetwork(runtime);
    const address = { host: "server", port: 80 };
    const listener = socketsOf(network.host("server")).makeListener();
    const accepted = new Promise<Socket>((resolve) => void listener.on("connection", resolve));
    listener.listen(address, () => {});
    const socket = socketsOf(network.host("client")).connect(address);
    const reader = await accepted;
    reader.pause();
    const received: Uint8Array[] = [];
    reader.on("data", (chunk) => void received.push(chunk));

    await new Promise<void>((resolve) => void socket.once("connect", resolve));

    const bytes = Buffer.alloc(3 * MIB, "0123456");
    for (let at = 0; at < bytes.length; at += 100_000) socket.write(bytes.subarray(at, at + 100_000));
    await runtime.clock.sleep(1000);
    socket.destroy();
    reader.resume();
    await new Promise<void>((resolve) => void reader.once("end", resolve));

    // The receive window and the send buffer hold a mebibyte each.
    expect(Buffer.concat(received).equals(bytes.subarray(0, 2 * MIB))).toBe(true);
  }));

test("what is written before the connection is established arrives without a further write, as in Node", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const network = new LinkNetwork(runtime);
    const address = { host: "server", port: 80 };
    const events: string[] = [];
    const listener = socketsOf(network.host("server")).makeListener();
    listener.on("connection", (reader) => {
      reader.on("data", (chunk) => void events.push(Buffer.from(chunk).toString()));
      reader.once("end", () => void events.push("end"));
    });
    listener.listen(address, () => {});
    const sockets = socketsOf(network.host("client"));

    sockets.connect(address).write(Buffer.from("early"));
    await runtime.clock.sleep(1000);
    expect(events).toEqual(["early"]);

    sockets.connect(address).end();
    await runtime.clock.sleep(1000);
    expect(events).toEqual(["early", "end"]);
  }));

test(
  "the ports of dialling sockets stay valid after many connections, and skip a port that listens",
  { tags: "slow" },
  () =>
    simulate({ seed: SEED }, async (runtime) => {
      const network = new LinkNetwork(runtime);
      const sockets = socketsOf(network.host("alone"));
      const address = { host: "alone", port: 50_051 };
      const ports = new Set<number>();
      const listener = sockets.makeListener();
      listener.on("connection", (socket) => void ports.add(socket.remotePort));
      listener.listen(address, () => {});

      for (let i = 0; i < 17_000; i++) sockets.connect(address).end();
      await runtime.clock.sleep(1000);
      expect([Math.min(...ports), Math.max(...ports), ports.has(address.port)]).toEqual([49_152, 65_535, false]);
    }),
);
