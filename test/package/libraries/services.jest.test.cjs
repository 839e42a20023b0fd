const testing = require("kvraft/testing");

require("./services.cjs")(test, testing);
