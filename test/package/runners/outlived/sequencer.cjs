// Makes Jest run the test files in the order of their names.
module.exports = class Sequencer {
  sort(tests) {
    return tests.toSorted((a, b) => a.path.localeCompare(b.path));
  }

  cacheResults() {}
};
