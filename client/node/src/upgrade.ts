import { type IncomingMessage, type RequestListener, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";

/**
 * Sends WebSocket handshakes through the middleware and the routes of an Express application:
 * `server.on("upgrade", expressUpgrade(app))`. A route accepts one by handing `request.socket` to its WebSocket server.
 */
export function expressUpgrade(app: RequestListener): (request: IncomingMessage, socket: Duplex, head: Buffer) => void {
  return (request, socket, head) => {
    const close = () => void socket.destroy();
    socket.on("error", close); // Node.js has removed its own listeners, so a reset would end the process
    const response = new ServerResponse(request);
    try {
      response.assignSocket(socket as Socket);
    } catch {
      return close(); // the visitor has not waited for an earlier response
    }
    response.shouldKeepAlive = false;
    response.once("finish", () => socket.end(close));
    if (Number(request.headers["content-length"]) > 0 || request.headers["transfer-encoding"]) {
      return void response.writeHead(400).end("A request with Upgrade must have no body.\n"); // no handler would get it
    }
    socket.on("drain", () => response.emit("drain"));
    socket.unshift(head);
    app(request, response);
  };
}
