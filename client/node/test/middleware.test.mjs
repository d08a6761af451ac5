// What tests/packages/middleware_test.go cannot see with its one application.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import test from "node:test";
import { setInterval } from "node:timers/promises";
import express from "express";
import fastify from "fastify";
import { expressLimit, fastifyLimit, InvalidError, Limiter, setCost } from "rlserver";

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

const used = async (client, tier) => (await limiter.usage(client, { tier }))[0].used;
const metered = (client, tier) =>
  expressLimit(limiter, { identify: () => ({ client, tier, cost: 2 }), handlerCost: true });

async function expectUsed(client, tier, want) {
  for (const deadline = Date.now() + 30_000; (await used(client, tier)) !== want; ) {
    assert.ok(Date.now() < deadline, `${tier} has not used ${want}`);
  }
}

test("the handler reports to each middleware", async (t) => {
  const client = randomUUID();
  let handled;
  const app = express().use(metered(client, "gold"), metered(client, "inner"), (request, response) => {
    assert.ok(setCost(request, { cost: 9 }) && setCost(request, { cost: 3 }));
    for (const wrong of [{ cost: -1 }, { costs: { tokens: 1 } }, { tokens: 1 }, 1]) {
      assert.throws(() => setCost(request, wrong), InvalidError);
    }
    handled = request;
    response.end();
  });
  const send = await serve(t, app);
  assert.equal((await send("GET", "/")).statusCode, 200);
  await expectUsed(client, "inner", 3);
  assert.equal((await send("GET", "/")).statusCode, 429); // so the outer one returns its estimate
  await expectUsed(client, "gold", 3);
  assert.deepEqual([setCost(handled, { cost: 1 }), setCost({}, { cost: 1 })], [false, false]);
});

test("a handler that writes on after a disconnect still reports its cost", async (t) => {
  const client = randomUUID();
  const app = express().use(metered(client, "gold"), async (request, response) => {
    response.write("first");
    await once(response, "close");
    let words = 15; // for longer than a handler may stay silent
    for await (const word of setInterval(100, "word")) {
      response.write(word);
      if (--words === 0) break;
    }
    setCost(request, { cost: 7 });
    response.end();
  });
  const send = await serve(t, app);
  (await send("GET", "/")).destroy();
  await expectUsed(client, "gold", 7);
});

test("a mount cannot leave out another route", async (t) => {
  const client = randomUUID();
  const options = { identify: () => ({ client, tier: "gold" }), exclude: ["/health", "/api/health"] };
  const send = await serve(t, express().use(["/api", "/files"], expressLimit(limiter, options), ok));
  for (const [path, want] of [["/api/health", 0], ["/files/health", 1], ["/api//health", 2]]) {
    await send("GET", path);
    assert.equal(await used(client, "gold"), want, path);
  }
});

test("wrong options", () => {
  for (const exclude of ["/", [""], ["health"], ["get /a"], ["/a*"], ["/**/a"], ["/a/{id}"], ["/jobs/:id"], [null]]) {
    assert.throws(() => expressLimit(limiter, { exclude }), /exclude must/);
  }
  assert.throws(() => fastifyLimit(limiter, { handlerCost: "no" }), /handlerCost must/);
});
