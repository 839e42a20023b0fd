// A test that replaces `process.exit` and `process.kill` by hand. With "forward", its stubs also call Node's functions.
import { simulateStore } from "kvraft/testing";

for (const [name, ...args] of [
  ["exit", 1],
  ["kill", process.pid, "SIGTERM"],
]) {
  const real = process[name];
  let wasCalled = false;
  process[name] = (...passed) => {
    wasCalled = true;
    if (process.argv[2] === "forward") real(...passed);
  };
  const program = (clerk) => clerk.get("settings").then(() => process[name](...args));
  const outcome = await simulateStore({ shrink: false }, (cluster) => cluster.spawn(program).result).then(
    () => "passed",
    (error) => error.cause.code,
  );
  process[name] = real;
  console.log(name, wasCalled, outcome);
}
