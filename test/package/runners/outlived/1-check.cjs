const { checkStateMachine } = require("kvraft/testing");

const { endless } = require("./endless.cjs");

const machine = () => ({
  total: 0,
  apply(amount) {
    this.total += amount;
    return this.total;
  },
  snapshot() {
    return [Buffer.from(JSON.stringify({ savedAt: Date.now(), total: this.total }))];
  },
  restore(chunks) {
    this.total = JSON.parse(Buffer.concat([...chunks])).total;
  },
});
const check = (options) => checkStateMachine({ ...options, machine, command: (random) => random.int(1, 9) });

test("a check outlives its test", () => endless(check), 200);
