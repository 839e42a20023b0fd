// The program from which .ci/run builds a startup snapshot of the newest Node. It must load no module: with `node:v8`
// in the snapshot, Node aborts when a worker thread loads it too.

// Node clears `console.Console` when it writes a snapshot. Vitest needs that class, so this ignores the assignment.
const { Console } = console;
Object.defineProperty(console, "Console", { get: () => Console, set: () => {} });
