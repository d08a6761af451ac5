// node main.mjs LIMITER STORE PORT serves one route. STORE is the address of rlserver or Redis.
import express from "express";
import { rateLimit } from "express-rate-limit";
import { Redis } from "ioredis";
import { RedisStore } from "rate-limit-redis";
import { createClient } from "redis";
import { expressLimit, Limiter } from "rlserver";

const [limiter, address, port] = process.argv.slice(2);

/** Sends five headers, as expressLimit does. Those of draft-8 would cost a hash for each request. */
function peer(sendCommand) {
  const store = new RedisStore({ sendCommand });
  return rateLimit({ windowMs: 86_400_000, limit: 1e9, standardHeaders: "draft-7", legacyHeaders: true, store });
}

const app = express();
if (limiter === "node-redis") {
  const client = await createClient({ url: `redis://${address}` }).connect();
  app.use(peer((...words) => client.sendCommand(words)));
} else if (limiter === "ioredis") {
  const client = new Redis(address);
  app.use(peer((...words) => client.call(...words)));
} else {
  app.use(expressLimit(new Limiter(address, { failOpen: false })));
}
app.get("/items", (_request, response) => response.json(["a", "b"]));
app.listen(Number(port), "127.0.0.1");
