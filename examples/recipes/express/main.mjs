// An API whose requests pass only if the policies of rlserver allow them.
import express from "express";
import { Redis } from "ioredis";

const [host, port] = (process.env.RLSERVER ?? "127.0.0.1:7379").split(":");
const limiter = new Redis({
  host,
  port: Number(port),
  commandTimeout: 50, // give up on a decision after 50 ms
  enableOfflineQueue: false, // fail at once while there is no connection
  maxRetriesPerRequest: 0, // a retry would charge the request again
});
limiter.on("error", () => {}); // connection errors also fail each call, and are handled there

// Names by API key. A key must not become a client, because clients are shown in clear.
const customers = new Map([
  ["ada-secret", "ada"],
  ["bob-secret", "bob"],
]);

async function limit(request, response, next) {
  const key = request.get("X-Api-Key");
  const client = customers.get(key) ?? request.ip;
  let decision;
  try {
    decision = await limiter.call("RL.CHECK", client, "URI", `${request.method} ${request.path}`);
  } catch (error) {
    if (error.message.includes("URI")) return response.sendStatus(400); // the path is ambiguous or too long
    return next(); // rlserver is unavailable, so allow the request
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
app.use(limit);
app.get("/items", (_request, response) => response.json(["a", "b"]));
app.listen(Number(process.env.PORT ?? 3000), "127.0.0.1");
