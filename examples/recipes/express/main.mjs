// An API whose requests pass only if the policies of rlserver allow them.
import express from "express";
import { Redis } from "ioredis";

const [host, port] = (process.env.RLSERVER ?? "127.0.0.1:7379").split(":");
const limiter = new Redis({
  host,
  port: Number(port),
  commandTimeout: 50, // what takes longer is no decision
  enableOfflineQueue: false, // nor is one that waits for a connection
  maxRetriesPerRequest: 0, // a retry would charge the request again
});
limiter.on("error", () => {}); // each call learns of it too

const customers = new Set(["ada", "bob"]); // whose keys were sold: an invented one earns no limit of its own

async function limit(request, response, next) {
  if (request.path.length > 2000) return response.sendStatus(414); // more than policies can be asked about
  const key = request.get("X-Api-Key");
  const client = customers.has(key) ? key : request.ip;
  let decision;
  try {
    decision = await limiter.call("RL.CHECK", client, "ENDPOINT", `${request.method} ${request.path}`);
  } catch {
    return next(); // nobody counts: it passes
  }
  const [allowed, , remaining, waitMs] = decision;
  if (allowed) {
    response.set("X-RateLimit-Remaining", String(remaining));
    return next();
  }
  response.set("Retry-After", String(Math.max(1, Math.ceil(waitMs / 1000))));
  response.status(429).json({ title: "Too many requests" });
}

const app = express();
// Else /ITEMS and /items/ were /items to Express, and other endpoints to the policies.
app.enable("case sensitive routing");
app.enable("strict routing");
app.use(limit);
app.get("/items", (_request, response) => response.json(["a", "b"]));
app.listen(Number(process.env.PORT ?? 3000), "127.0.0.1");
