// The result of `Queue.work`. It works one shift (shift.ts) after another, until it is closed.

import { AsyncResource } from "node:async_hooks";

import { bindMethods, LeaseEndedError } from "../kvraft/internal.js";
import { closeOptionsOf, Internal, withDeadline, type CallOptions } from "../runtime/index.js";
import { untilAborted, type QueueContext, type WorkerContext } from "./context.js";
import type { Worker } from "./contract.js";
import type { WorkSettings } from "./options.js";
import { Reporter } from "./reporter.js";
import { Shift } from "./shift.js";

/**
 * Each call gets a resource of its own, because before Node 24 `enterWith` would change a shared one for later calls.
 */
function inContextOfCaller(handler: WorkSettings["handler"]): WorkSettings["handler"] {
  const caller = new AsyncResource("kvraft.worker");
  const newResource = (): AsyncResource => new AsyncResource("kvraft.task");
  return (task) => caller.runInAsyncScope(newResource).runInAsyncScope(handler, undefined, task);
}

export class QueueWorker implements Worker {
  readonly #context: WorkerContext;
  readonly #closing = new AbortController();
  #shift: Shift | undefined;
  readonly #ended: Promise<void>;

  constructor(context: QueueContext, settings: WorkSettings) {
    const reporter = new Reporter(context.name, context.runtime, settings);
    const slots = { busy: 0, onFree: () => {} };
    const callHandler = inContextOfCaller(settings.handler);
    this.#context = { ...context, settings, callHandler, reporter, slots, closing: this.#closing.signal };
    bindMethods(this, ["close", Symbol.asyncDispose]);
    this.#ended = this.#work();
  }

  async #work(): Promise<void> {
    const { reporter, closing, slots, runtime } = this.#context;
    // The timers of a shared store do not keep its process alive.
    runtime[Internal.processRef]?.ref();
    try {
      await reporter.retry(closing, () => this.#workOneShift());
    } catch (error) {
      if (!closing.aborted) reporter.reportUnlessClosed(error);
    }
    runtime[Internal.processRef]?.unref();
    // A handler may still run although its lease has ended.
    while (slots.busy > 0) await new Promise<void>((resolve) => (slots.onFree = resolve));
  }

  async #workOneShift(): Promise<void> {
    const { kv, name, settings, closing } = this.#context;
    const [folder] = name.split("/") as [string];
    const options = { ttlMs: settings.ttlMs, folder, [Internal.isOfWorker]: true, ...untilAborted(closing) };
    const lease = await kv.lease(options);
    this.#shift = new Shift(this.#context, lease);
    await this.#shift.run();
  }

  async close(argument?: CallOptions): Promise<void> {
    const { runtime } = this.#context;
    this.#closing.abort();
    runtime[Internal.processRef]?.ref();
    try {
      await withDeadline(runtime.clock, "close", closeOptionsOf(argument), this.#ended);
    } catch (error) {
      this.#shift?.end(
        new LeaseEndedError("work", undefined, "of a worker has ended, because its close has stopped waiting"),
      );
      throw error;
    } finally {
      runtime[Internal.processRef]?.unref();
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
