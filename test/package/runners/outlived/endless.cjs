// Keeps the runs that outlive their tests on one of Node's modules, because Jest's test files share nothing else.
const shared = require("node:os");

const runs = (shared.endlessRuns ??= []);

/** Starts a run that goes on until `abortAll` is called. */
exports.endless = (start) => {
  const controller = new AbortController();
  const run = start({ seeds: 1_000_000, signal: controller.signal });
  runs.push({ controller, code: run.catch((error) => error.code ?? error) });
  return run;
};

/** Resolves to the code of the error with which each run has ended. */
exports.abortAll = () => {
  for (const { controller } of runs) controller.abort();
  return Promise.all(runs.map(({ code }) => code));
};
