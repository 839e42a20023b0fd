// A fake payment provider for the tests. It records one charge for each idempotency key, in the store.
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "kvraft/server";

const { clerk } = connect();

async function charge(request) {
  await clerk.putIf(`charges/${request.headers["idempotency-key"]}`, await text(request), 0);
  await sleep(100);
}

const server = createServer((request, response) => {
  charge(request).then(
    () => response.writeHead(201).end(),
    () => response.writeHead(503).end(),
  );
});
server.listen(process.env.PORT, () => console.log(`listening on port ${server.address().port}`));
