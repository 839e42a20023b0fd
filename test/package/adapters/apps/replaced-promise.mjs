// Replaces the global Promise with that of the library in its argument, and prints what transactions then do.
if (process.argv[2] === "bluebird") {
  globalThis.Promise = (await import("bluebird")).default;
} else {
  await import("zone.js/node");
}
const { openStore } = await import("kvraft/server");

/** Runs a generator as a compiler's output for an async function does, on the global Promise. */
function run(generator) {
  return new Promise((resolve, reject) => {
    const step = (input) => {
      const { done, value } = generator.next(input);
      if (done) return resolve(value);
      Promise.resolve(value).then(step).catch(reject);
    };
    step();
  });
}

/** Each form reads the count, and passes it to `write`. */
const FORMS = {
  "an async function": async (tx, write) => write(await tx.get("count")),
  "a chain of then": (tx, write) => Promise.resolve(tx.get("count")).then(write),
  "a generator": (tx, write) =>
    run(
      (function* () {
        write(yield tx.get("count"));
      })(),
    ),
};

const outcomes = {};
for (const [name, form] of Object.entries(FORMS)) {
  const kv = await openStore();
  const addOne = (tx) => form(tx, (count) => tx.put("count", String(Number(count) + 1)));
  await Promise.all(Array.from({ length: 10 }, () => kv.transaction(addOne)));

  const forgetAwait = (tx) =>
    form(tx, () => {
      tx.put("order", "placed");
      // Nothing awaits this branch, whose reads outlast the function.
      void (async () => {
        for (const key of ["a", "b", "c", "d"]) await tx.get(key);
        tx.put("late", "");
      })();
    });
  const lateWrite = await kv.transaction(forgetAwait).catch(({ code }) => code);
  const { entries } = await kv.list("");
  outcomes[name] = { count: await kv.get("count"), lateWrite, keys: entries.map(({ key }) => key) };
  await kv.close();
}
console.log(JSON.stringify(outcomes));
