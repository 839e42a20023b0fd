// Fetches a token, and verifies it each minute until it has expired.
import axios from "axios";
import { createRemoteJWKSet, jwtVerify } from "jose";
import cron from "node-cron";
import pLimit from "p-limit";
import pino from "pino";

const log = pino();
const limit = pLimit(1);
const keys = createRemoteJWKSet(new URL("https://tokens/keys"));
const { data: token } = await limit(() => axios.get("https://tokens/old"));

const task = cron.schedule("* * * * *", async () => {
  try {
    await jwtVerify(token, keys);
    log.info("valid");
  } catch ({ code }) {
    log.warn(code);
    await task.destroy();
  }
});
