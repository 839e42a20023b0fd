import { WebSocket } from "ws";

function dial() {
  new WebSocket("ws://chat")
    .on("open", () => console.log("open"))
    .on("message", (text) => console.log(`heard ${text}`))
    .on("error", ({ code }) => console.log(code))
    .on("close", () => setTimeout(dial, 1000));
}
dial();
