// The application of tests/packages/middleware_test.go. Compiling it checks the types against both frameworks.
import type { IncomingHttpHeaders } from "node:http";
import express from "express";
import fastify, { type FastifyReply, type FastifyRequest } from "fastify";
import { expressLimit, fastifyLimit, type Identity, Limiter } from "rlserver";

const { RLSERVER, PORT, UPSTREAM } = process.env;
const limiter = new Limiter(RLSERVER, { password: "app-password", timeoutMs: 10_000, failOpen: false });
const apiKeyHeader = "Authorization";

function identify({ headers }: { headers: IncomingHttpHeaders }): Identity {
  const [client, tier, team, cost] = ["user", "tier", "team", "cost"].map((name) => headers[name]?.toString());
  return { client, tier, attrs: { team, org: headers.org?.toString() ?? null }, cost: Number(cost ?? 1) };
}

async function work(url: string): Promise<string> {
  if (url === "/work" && !(await fetch(String(UPSTREAM))).ok) throw new Error("the upstream failed");
  return "ok";
}

if (process.argv[2] === "express") {
  const app = express().set("trust proxy", "loopback");
  app.use(expressLimit<express.Request>(limiter, { apiKeyHeader, identify }));
  app.use("/twice", expressLimit(limiter, { identify: () => ({ tier: "inner" }) }));
  app.use("/own", expressLimit(limiter, { denied: (_, response: express.Response, why) => response.json(why) }));
  app.use(async (request, response) => response.send(await work(request.url)));
  app.listen(Number(PORT), "127.0.0.1");
} else {
  const app = fastify({ trustProxy: "loopback" });
  app.addHook("onRequest", fastifyLimit<FastifyRequest>(limiter, { apiKeyHeader, identify }));
  app.get("/twice", { preHandler: fastifyLimit(limiter, { identify: () => ({ tier: "inner" }) }) }, async () => "ok");
  const own = fastifyLimit(limiter, { denied: (_, reply: FastifyReply, why) => reply.send(why) });
  app.get("/own", { preHandler: own }, async () => "ok");
  app.all("/*", (request) => work(request.url));
  await app.listen({ port: Number(PORT), host: "127.0.0.1" });
}
