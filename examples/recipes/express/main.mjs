// An API with a login, for a web page on another origin. Its policies are in ../limits.yaml.
// Start it in this folder: npm install && node main.mjs
//
// GET /items answers everybody. POST /login takes {"name": "ada", "password": "..."}, and GET /me shows the user's
// name and remaining requests. RLSERVER lists the nodes, separated by commas. PASSWORD is ada's password, without which
// nobody can sign in. SECRET signs the cookie, and ORIGIN is the origin of your page.
import { randomUUID } from "node:crypto";
import cookieSession from "cookie-session";
import cors from "cors";
import express from "express";
import { decisionOf, expressLimit, expressUpgrade, Limiter } from "rlserver";
import { WebSocketServer } from "ws";

const { RLSERVER = "127.0.0.1:7379", LIMITER_TIMEOUT_MS = 200, PORT = 3000 } = process.env;
const { ORIGIN = "http://localhost:5173", SECRET = randomUUID(), PASSWORD = randomUUID() } = process.env;
const limiter = new Limiter(RLSERVER.split(","), { timeoutMs: Number(LIMITER_TIMEOUT_MS) });

function identify({ session }) {
  return session.name && `user:${session.name}`;
}

function denied(_request, response, decision) {
  response.json({ error: "too many requests", policy: decision.policy, wait_ms: decision.waitMs });
}

const app = express();
app.use(cors({ origin: ORIGIN, credentials: true, exposedHeaders: ["Retry-After", "RateLimit", "RateLimit-Policy"] }));
app.use(cookieSession({ secret: SECRET, sameSite: "lax" }));
const countIf = { failures: (status) => status >= 400 };
app.use(expressLimit(limiter, { apiKeyHeader: "X-Api-Key", identify, countIf, denied }));

app.get("/items", (_request, response) => response.json(["a", "b"]));

app.post("/login", express.json(), (request, response) => {
  const { name, password } = request.body ?? {};
  if (name !== "ada" || password !== PASSWORD) return response.sendStatus(401); // check your users' hashes here
  request.session.name = name;
  response.json({ name });
});

app.get("/me", (request, response) => {
  if (!request.session.name) return response.sendStatus(401);
  response.json({ name: request.session.name, remaining: decisionOf(request).remaining });
});

const sockets = new WebSocketServer({ noServer: true });
app.get("/news", (request, response) => {
  if (!request.upgrade) return response.sendStatus(426);
  sockets.handleUpgrade(request, request.socket, Buffer.alloc(0), (socket) => {
    socket.on("error", console.error).send("hello");
  });
});
app.listen(Number(PORT), "127.0.0.1").on("upgrade", expressUpgrade(app));
