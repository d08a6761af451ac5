// The application of tests/packages/settle_test.go, for Express and for Fastify.
import { once } from "node:events";
import { get, type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import express from "express";
import fastify, { type FastifyRequest } from "fastify";
import { expressLimit, fastifyLimit, type Identity, Limiter, setCost } from "rlserver";

type Request = express.Request | FastifyRequest;

const { RLSERVER, PORT, UPSTREAM } = process.env;
const limiter = new Limiter(RLSERVER, { password: "app-password", timeoutMs: 10_000, failOpen: false });
const options = { identify, handlerCost: true, exclude: ["GET /health", "/jobs/*/state", "/static/**"] };

function identify({ headers }: { headers: IncomingHttpHeaders }): Identity {
  return { client: String(headers.user), tier: "llm", costs: { tokens: 40 } };
}

function work(request: Request): string {
  const { tokens, fail } = request.headers;
  if (tokens) setCost(request, { costs: { tokens: Number(tokens) } });
  if (fail) throw new Error("the handler failed");
  return "ok";
}

async function* lines(request: Request): AsyncGenerator<string> {
  const [answer] = (await once(get(String(UPSTREAM)), "response")) as [IncomingMessage];
  for await (const text of answer.setEncoding("utf8")) {
    setCost(request, { costs: { tokens: parseInt(text) } });
    yield text;
  }
}

if (process.argv[2] === "express") {
  const app = express().use(expressLimit<express.Request>(limiter, options));
  app.get("/stream", (request, response) => pipeline(Readable.from(lines(request)), response));
  app.use((request, response) => response.send(work(request)));
  app.listen(Number(PORT), "127.0.0.1");
} else {
  const app = fastify().addHook("onRequest", fastifyLimit<FastifyRequest>(limiter, options));
  app.get("/stream", async (request) => Readable.from(lines(request)));
  app.all("/*", async (request) => work(request));
  await app.listen({ port: Number(PORT), host: "127.0.0.1" });
}
