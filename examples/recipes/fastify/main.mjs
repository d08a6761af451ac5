// An API with a login, for a web page on another origin. Its policies are in ../limits.yaml.
// Start it in this folder: npm install && node main.mjs
//
// GET /items answers everybody. POST /login takes {"name": "ada", "password": "..."}, and GET /me shows the user's
// name and remaining requests. RLSERVER lists the nodes, separated by commas. PASSWORD is ada's password, without which
// nobody can sign in. SECRET signs the bearer token, and ORIGIN is the origin of your page.
import { randomUUID } from "node:crypto";
import cors from "@fastify/cors";
import jwt from "@fastify/jwt";
import fastify from "fastify";
import { decisionOf, fastifyLimit, Limiter } from "rlserver";

const { RLSERVER = "127.0.0.1:7379", LIMITER_TIMEOUT_MS = 200, PORT = 3000 } = process.env;
const { ORIGIN = "http://localhost:5173", SECRET = randomUUID(), PASSWORD = randomUUID() } = process.env;
const limiter = new Limiter(RLSERVER.split(","), { timeoutMs: Number(LIMITER_TIMEOUT_MS) });

// A route's own hooks run after the limiter's, so request.user is not yet set.
async function identify(request) {
  const user = await request.jwtVerify().catch(() => null);
  return user && `user:${user.name}`;
}

function denied(_request, reply, decision) {
  reply.send({ error: "too many requests", policy: decision.policy, wait_ms: decision.waitMs });
}

const app = fastify();
const exposedHeaders = ["Retry-After", "RateLimit", "RateLimit-Policy"];
await app.register(cors, { origin: ORIGIN, credentials: true, exposedHeaders });
await app.register(jwt, { secret: SECRET, sign: { expiresIn: "1h" } });
const countIf = { failures: (status) => status >= 400 };
app.addHook("onRequest", fastifyLimit(limiter, { apiKeyHeader: "X-Api-Key", identify, countIf, denied }));

app.get("/items", async () => ["a", "b"]);

app.post("/login", async (request, reply) => {
  const { name, password } = request.body ?? {};
  if (name !== "ada" || password !== PASSWORD) return reply.code(401).send(); // check your users' hashes here
  return { token: await reply.jwtSign({ name }) };
});

app.get("/me", { onRequest: (request) => request.jwtVerify() }, async (request) => {
  return { name: request.user.name, remaining: decisionOf(request).remaining };
});

await app.listen({ port: Number(PORT), host: "127.0.0.1" });
