const compression = require("compression");
const express = require("express");
const { rateLimit } = require("express-rate-limit");
const session = require("express-session");
const { RateLimitStore } = require("kvraft/express-rate-limit");
const { sessionStore } = require("kvraft/express-session");
const { connect } = require("kvraft/server");

const client = connect();
const { clerk } = client;
const app = express();
app.use(compression({ threshold: 0 }));
app.use("/files", express.static(__dirname));
app.use(session({ store: sessionStore(session, clerk), secret: "test", resave: false, saveUninitialized: false }));
app.post("/login/:user", (request, response) => {
  request.session.user = request.params.user;
  response.redirect(303, "/files/express.cjs");
});
app.use(rateLimit({ store: new RateLimitStore(clerk), windowMs: 60_000, limit: 3 }));
app.get("/me", (request, response) => response.json(request.session.user));

const server = app.listen(80);
process.on("SIGTERM", () => server.close(() => client.close()));
