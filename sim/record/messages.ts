import type { NetLoss, NetMessage } from "../net/index.js";
import { clientActor, type RunRecorder } from "./recorder.js";

/** Records the messages of a simulated network and their outcomes in a RunRecorder. */
export class MessageRecorder {
  readonly #recorder: RunRecorder;
  /** Maps the network's id of a message to its number in the record. */
  readonly #numbers = new Map<number, number>();

  constructor(recorder: RunRecorder) {
    this.#recorder = recorder;
  }

  sent(message: NetMessage): undefined {
    const { call, from, id, leg, method, to } = message;
    const request = leg === "reply" ? (this.#numbers.get(call) ?? -1) : -1;
    // The recording may have begun between a request and its reply.
    if (leg === "reply" && request < 0) return;
    const payload = message.error === null ? message.body() : { error: message.error.message };
    this.#numbers.set(id, this.#recorder.send(actorOf(from), actorOf(to), method, payload, request));
  }

  delivered({ id }: NetMessage): void {
    const number = this.#numbers.get(id);
    if (number !== undefined) this.#recorder.deliver(number);
  }

  dropped({ id }: NetMessage, why: NetLoss): void {
    const number = this.#numbers.get(id);
    if (number !== undefined) this.#recorder.drop(number, why);
  }

  duplicated({ id }: NetMessage): void {
    const number = this.#numbers.get(id);
    if (number !== undefined) this.#recorder.duplicate(number);
  }
}

/** "s2" is server 2, "c0" client 0. */
export function actorOf(name: string): number {
  const number = Number(name.slice(1));
  return name.startsWith("s") ? number : clientActor(number);
}
