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
    const payload = message.error === null ? message.body() : { error: message.error.message };
    this.#numbers.set(id, this.#recorder.send(actorOf(from), actorOf(to), method, payload, request));
  }

  delivered(message: NetMessage): void {
    this.#recorder.deliver(this.#numberOf(message));
  }

  dropped(message: NetMessage, why: NetLoss): void {
    this.#recorder.drop(this.#numberOf(message), why);
  }

  duplicated(message: NetMessage): void {
    this.#recorder.duplicate(this.#numberOf(message));
  }

  #numberOf({ id }: NetMessage): number {
    return this.#numbers.get(id) ?? -1;
  }
}

/** "s2" is server 2, "c0" client 0. */
function actorOf(name: string): number {
  const number = Number(name.slice(1));
  return name.startsWith("s") ? number : clientActor(number);
}
