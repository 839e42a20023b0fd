// The mistake: the process exits without waiting for the requests in flight.

export function stopOnSignal(server, client) {
  process.once("SIGTERM", async () => {
    console.log("draining");
    server.close();
    await client.close();
    process.exit(0);
  });
}
