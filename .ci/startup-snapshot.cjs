// The program from which .ci/run builds a startup snapshot of the newest Node.
// Node clears `console.Console` when it writes a snapshot. Vitest needs that class, so each start puts it back.
const { startupSnapshot } = require("node:v8");

const { Console } = console;
startupSnapshot.addDeserializeCallback(() => {
  console.Console = Console;
});
