// Runs a store with the package in the working directory. Each message names a function below or a method of the store,
// and is answered with its result or its error.
import { createRequire } from "node:module";
import { resolve } from "node:path";

const { incrementOnCommit, openStore } = createRequire(resolve("package.json"))("kvraft/server");

let store;
const functions = {
  open: async (options) => void (store = await openStore(options)),
  fill: async (count) => void (await Promise.all(Array.from({ length: count }, () => store.increment("visits")))),
  sell: () =>
    store.transaction((tx) => {
      incrementOnCommit(tx, "stock", -1, { atLeast: 0 });
      incrementOnCommit(tx, "revenue", 500);
    }),
  contents: async () => Object.fromEntries((await store.list("")).entries.map(({ key, value }) => [key, value])),
};

process.on("message", async ([name, ...args]) => {
  try {
    process.send({ result: await (functions[name] ?? store[name])(...args) });
  } catch ({ code, message }) {
    process.send({ error: { code, message } });
  }
});
