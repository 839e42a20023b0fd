// `openQueue`: a work queue that uses only the Clerk's public calls.
//
//     add.ts ── puts a task's key (layout.ts)
//     dispatcher.ts ── one of the workers follows the tasks, and writes *claims*, which give tasks to workers
//     shift.ts ── each worker follows its own claims, and runs their tasks (runner.ts)
//     takeover.ts ── the dispatcher moves the tasks of a dead worker back into the queue
//     inspect.ts, steer.ts ── any process reads and changes those keys, without a worker
//
// Because one process hands out all tasks, workers never race for one.

import { checkSurplus, isQueueKey, isText, type Clerk } from "../kvraft/internal.js";
import { InvalidArgumentError, mustBe } from "../runtime/index.js";
import { add } from "./add.js";
import { contextOf } from "./context.js";
import type { Queue } from "./contract.js";
import { counts, deadLetters, status, tasks } from "./inspect.js";
import { settingsOf } from "./options.js";
import { clear, pause, remove, resume, retry } from "./steer.js";
import { QueueWorker } from "./worker.js";

/**
 * Returns the queue whose keys are under `name`. It makes no call, and needs no closing. In a sharded store, the queue
 * lives in the folder that its name begins with.
 *
 * @example
 * ```ts
 * const mail = openQueue<{ to: string }>(kv, "acme/mail");
 * await mail.add({ to: "ada@example.com" });
 * const worker = mail.work(({ data }) => console.log("sending to", data.to));
 * ```
 */
export function openQueue<T = unknown>(kv: Clerk, name: string): Queue<T>;
export function openQueue<T>(kv: Clerk, name: string, ...surplus: unknown[]): Queue<T> {
  checkSurplus("openQueue", surplus);
  if (typeof kv?.compare !== "function") {
    throw new InvalidArgumentError('openQueue needs a Clerk; pass "await openStore()" or "client.clerk"');
  }
  if (!isText(name) || /(^|\/)(\.|\/|$)/.test(name) || isQueueKey(`${name}/`)) {
    const expected = 'a path like "acme/mail", outside "locks/" and "every/", with no part empty or after a dot';
    throw mustBe("the name of a queue", expected, name);
  }

  const context = contextOf(kv, name);
  return {
    add: rejectingSurplus("add", (data, options) => add(context, data, options)),
    work: refusingSurplus("work", (handler, options) => new QueueWorker(context, settingsOf(handler, options))),
    counts: rejectingSurplus("counts", (options) => counts(context, options)),
    status: rejectingSurplus("status", (options) => status(context, options)),
    tasks: refusingSurplus("tasks", (options) => tasks<T>(context, options)),
    deadLetters: refusingSurplus("deadLetters", (options) => deadLetters<T>(context, options)),
    remove: rejectingSurplus("remove", (id, options) => remove(context, id, options)),
    clear: rejectingSurplus("clear", (options) => clear(context, options)),
    retry: rejectingSurplus("retry", (key, options) => retry(context, key, options)),
    pause: rejectingSurplus("pause", (options) => pause(context, options)),
    resume: rejectingSurplus("resume", (options) => resume(context, options)),
  };
}

/** Makes a call throw if it gets more arguments than `method` declares. */
function refusingSurplus<Args extends unknown[], R>(name: string, method: (...args: Args) => R): (...args: Args) => R {
  return (...args) => {
    checkSurplus(name, args.slice(method.length));
    return method(...args);
  };
}

/** Like `refusingSurplus`, for a call that returns a promise. */
function rejectingSurplus<Args extends unknown[], R>(
  name: string,
  method: (...args: Args) => Promise<R>,
): (...args: Args) => Promise<R> {
  const checked = refusingSurplus(name, method);
  const rejecting = async (...args: Args): Promise<R> => await checked(...args);
  return (...args) => (args.length > method.length ? rejecting(...args) : method(...args));
}
