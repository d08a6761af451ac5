// An application that asks a limiter. Its arguments are its port and the nodes' addresses.
import { createServer } from "node:http";
import { Limiter } from "rlserver";

const [port, ...addresses] = process.argv.slice(2);
const limiter = new Limiter(addresses);
const patient = new Limiter(addresses, { timeoutMs: 30_000 });

function decide(request) {
  if (request.url === "/three") return patient.allow(request.socket.remoteAddress, 3, "1d");
  return limiter.check("visitor", { apiKey: request.headers["x-api-key"] });
}

createServer(async (request, response) => {
  try {
    const { allowed, policy } = await decide(request);
    response.writeHead(allowed ? 200 : 429, policy ? { RateLimit: policy } : {});
    response.end(allowed ? JSON.stringify({ Line: "passed" }) : "");
  } catch (error) {
    response.writeHead(500).end(String(error));
  }
}).listen(Number(port), "127.0.0.1");
