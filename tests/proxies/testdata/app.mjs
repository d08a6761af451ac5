// An application that asks a limiter. Its arguments are its port and the nodes' addresses.
import { createServer } from "node:http";
import { Limiter } from "rlserver";

const [port, ...addresses] = process.argv.slice(2);
const limiter = new Limiter(addresses);

createServer(async (request, response) => {
  const { allowed, policy } = await limiter.check("visitor", { apiKey: request.headers["x-api-key"] });
  response.writeHead(allowed ? 200 : 429, policy ? { RateLimit: policy } : {});
  response.end(allowed ? JSON.stringify({ Line: "passed" }) : "");
}).listen(Number(port), "127.0.0.1");
