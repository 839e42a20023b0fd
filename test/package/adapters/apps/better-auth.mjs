// An application whose users log in by a link. The path /link returns a link instead of mailing it.
import { memoryAdapter } from "better-auth/adapters/memory";
import { magicLink } from "better-auth/plugins/magic-link";
import { openStore } from "kvraft/server";

import { serve } from "./serve.mjs";

export const kv = await openStore({ dataDir: process.env.DATA_DIR, shared: true });
const ada = { id: "1", name: "Ada", email: "ada@example.com", emailVerified: true };
const tokens = [];
export const options = {
  baseURL: "http://127.0.0.1",
  secret: process.env.COOKIE_SECRET,
  database: memoryAdapter({ user: [{ ...ada, createdAt: new Date(), updatedAt: new Date() }], account: [] }),
  plugins: [magicLink({ sendMagicLink: ({ token }) => void tokens.push(token), rateLimit: { window: 600, max: 100 } })],
  rateLimit: { enabled: true, customRules: { "/ok": { window: 600, max: 5 } } },
  logger: { level: "error" },
};

// The guide's example goes here.

serve(async (request) => {
  const { headers } = request;
  switch (new URL(request.url).pathname) {
    case "/link":
      await auth.api.signInMagicLink({ body: { email: ada.email }, headers });
      return new Response(`/api/auth/magic-link/verify?token=${tokens.pop()}`);
    case "/lifetimes":
      await secondaryStorage.set("lasting", "text");
      await secondaryStorage.set("ending", "text", 0);
      return new Response();
    case "/logout":
      return await auth.api.signOut({ headers, asResponse: true });
    default:
      return await auth.handler(request);
  }
});
