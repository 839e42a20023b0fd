import { WebSocketServer } from "ws";

const server = new WebSocketServer({ port: 80, perMessageDeflate: { threshold: 0 } });
server.on("connection", (socket) =>
  socket.on("message", (text) => server.clients.forEach((client) => client.send(String(text)))),
);
