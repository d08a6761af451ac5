// What tests/packages/middleware_test.go cannot see with its one application.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import test from "node:test";
import express from "express";
import fastify from "fastify";
import { expressLimit, fastifyLimit, Limiter } from "rlserver";

const limiter = new Limiter(process.env.RLSERVER, { password: "app-password", timeoutMs: 10_000, failOpen: false });
const ok = (_, response) => response.send("ok");

/** Serves an application of either framework, and returns a function that sends it a request. */
async function serve(t, app) {
  await app.ready?.();
  const server = app.server ?? http.createServer({ rejectNonStandardBodyWrites: true }, app);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return async (method, path) => {
    const request = http.request({ host: "127.0.0.1", port: server.address().port, method, path, agent: false });
    const [response] = await once(request.end(), "response");
    return response.resume();
  };
}

const frameworks = {
  Express: (options) => express().use(expressLimit(limiter, options), ok),
  Fastify: (options) =>
    fastify({ http: { rejectNonStandardBodyWrites: true } })
      .addHook("onRequest", fastifyLimit(limiter, options))
      .all("/*", ok),
};

for (const [name, build] of Object.entries(frameworks)) {
  test(`${name}: null is absent`, async (t) => {
    for (const identity of [null, { client: null, tier: null, attrs: null, cost: null }, { attrs: { org: null } }]) {
      const send = await serve(t, build({ identify: () => identity }));
      assert.equal((await send("GET", "/")).statusCode, 200, JSON.stringify(identity));
    }
  });

  test(`${name}: the application's attributes take the place of host`, async (t) => {
    const many = Object.fromEntries([..."abcdefghijklmno"].map((letter) => [letter, "x"]));
    for (const [attrs, want] of [[{ host: "shop.example" }, "1"], [many]]) {
      const send = await serve(t, build({ identify: () => ({ client: randomUUID(), attrs }) }));
      const { statusCode, headers } = await send("GET", "/shop");
      assert.deepEqual([statusCode, headers["x-ratelimit-limit"]], [200, want]);
    }
  });

  test(`${name}: a denied HEAD has no body`, async (t) => {
    const send = await serve(t, build({ identify: () => ({ tier: "llm", cost: 101 }) }));
    assert.equal((await send("HEAD", "/")).statusCode, 429);
  });
}

// An application below /api/v1 has the routes /short, /middle and /long. Their policies have more and more of that.
const strip = (url) => url.replace(/^\/api/, "");
const prefixed = {
  "nested mounts of Express": (options) =>
    express().use("/api", express().use("/v1", express.Router().use(expressLimit(limiter, options), ok))),
  "a rewrite before a mount of Express": (options) =>
    express()
      .use((request, _, next) => next(void (request.url = strip(request.url))))
      .use("/v1", expressLimit(limiter, options), ok),
  "rewriteUrl of Fastify": (options) =>
    fastify({ rewriteUrl: ({ url }) => strip(url).replace("/v1/short", "/short") })
      .addHook("onRequest", fastifyLimit(limiter, options))
      .all("/*", ok),
};

for (const [name, build] of Object.entries(prefixed)) {
  test(`policies with and without the prefix apply once: ${name}`, async (t) => {
    const client = randomUUID();
    const send = await serve(t, build({ identify: () => ({ client, tier: "mounted" }) }));
    for (const route of ["/short", "/middle", "/long"]) {
      assert.equal((await send("POST", `/api/v1${route}`)).statusCode, 200, route);
      assert.equal((await send("POST", `/api/v1${route}/?a`)).statusCode, 429, route);
    }
    assert.equal((await limiter.usage(client, { tier: "mounted" }))[0].used, 3);
  });
}
