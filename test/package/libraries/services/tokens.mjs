import { createServer } from "node:http";
import { gzipSync } from "node:zlib";

import { exportJWK, generateKeyPair, SignJWT } from "jose";

const { privateKey, publicKey } = await generateKeyPair("ES256");
const keys = JSON.stringify({ keys: [await exportJWK(publicKey)] });

createServer(async ({ url }, response) => {
  if (url === "/keys") return response.end(keys);
  if (url === "/old") return response.writeHead(301, { location: "/token" }).end();
  const token = await new SignJWT().setProtectedHeader({ alg: "ES256" }).setExpirationTime("90s").sign(privateKey);
  response.writeHead(200, { "content-encoding": "gzip" }).end(gzipSync(token));
}).listen(443);
