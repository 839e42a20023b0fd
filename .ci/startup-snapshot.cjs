// The program from which .ci/run builds a startup snapshot of the newest Node.
// Node clears `console.Console` when it writes a snapshot, and vitest needs that class, so it is put back at each start.
const { startupSnapshot } = require("node:v8");

const { Console } = console;
startupSnapshot.addDeserializeCallback(() => {
  console.Console = Console;
});
