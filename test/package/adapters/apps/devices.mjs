// Applications whose session id is that of the caller's device, so that each login after a logout reuses it.
// The caller passes the libraries, because the release checks run these too.
import { EventEmitter, once } from "node:events";

const SETTINGS = { secret: "32 characters or more, for the cookies", saveUninitialized: false };
export const DEVICE = "device-7";

/** The routes get the request's session, and wait at `gate` if they are slow. */
function routesOf(gate) {
  const pause = async () => {
    const finishing = once(gate, "finish");
    gate.emit("paused");
    await finishing;
  };
  return {
    me: async () => {},
    login: async (session, user) => void (session.user = user),
    count: async (session) => void (session.count = (session.count ?? 0) + 1),
    logout: (session) => new Promise((resolve) => session.destroy(resolve)),
    regenerate: (session) => new Promise((resolve) => session.regenerate(resolve)),
    async slowChange(session) {
      await pause();
      session.isStale = true;
    },
    async slowLogin(session, user) {
      session.user = user;
      await new Promise((resolve) => session.save(resolve));
      await pause();
      session.isStale = true;
    },
  };
}

/** Saves a changed session before the reply, as the guide advises, and returns its data. */
async function handle(routes, request) {
  const { route, user } = request.params;
  await routes[route](request.session, user);
  const { session } = request;
  if (!session) return {};
  if (route !== "me") await new Promise((resolve) => session.save(resolve));
  return { user: session.user, count: session.count, isStale: session.isStale };
}

function handleOf(server, gate) {
  return {
    port: server.address().port,
    gate,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

export async function startExpress({ express, session }, store) {
  const gate = new EventEmitter();
  const routes = routesOf(gate);
  const app = express().use(session({ ...SETTINGS, store, resave: false, genid: () => DEVICE }));
  app.get("/:route/:user", (request, response, next) => {
    void handle(routes, request).then((data) => response.json(data), next);
  });
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  return handleOf(server, gate);
}

export async function startFastify({ Fastify, cookie, session }, store) {
  const gate = new EventEmitter();
  const routes = routesOf(gate);
  const app = Fastify();
  await app.register(cookie);
  await app.register(session, { ...SETTINGS, store, cookie: { secure: false }, idGenerator: () => DEVICE });
  app.get("/:route/:user", (request) => handle(routes, request));
  await app.listen({ port: 0, host: "127.0.0.1" });
  return handleOf(app.server, gate);
}

/** A browser, which keeps the last session cookie that it got. */
export class Browser {
  #cookie = "";

  async call({ port }, route, user = "-") {
    const response = await fetch(`http://127.0.0.1:${port}/${route}/${user}`, { headers: { cookie: this.#cookie } });
    const cookie = response.headers.getSetCookie()[0]?.split(";")[0];
    if (cookie !== undefined && !cookie.endsWith("=") && !route.startsWith("slow")) this.#cookie = cookie;
    return await response.json();
  }

  /** Resolves once a slow request has paused, to a function that lets it finish. */
  async begin(app, route, user) {
    const paused = once(app.gate, "paused");
    const reply = this.call(app, route, user);
    await paused;
    return () => {
      app.gate.emit("finish");
      return reply;
    };
  }
}
