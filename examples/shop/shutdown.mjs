/**
 * On SIGTERM the server stops accepting, and answers the requests in flight. Then the process has nothing left to do.
 */
export function stopOnSignal(server, client) {
  process.once("SIGTERM", () => {
    console.log("draining");
    // A connection that is busy now would otherwise stay open until its keep-alive timeout.
    const closeIdle = setInterval(() => server.closeIdleConnections(), 100);
    server.close(() => {
      clearInterval(closeIdle);
      void client.close();
    });
  });
}
