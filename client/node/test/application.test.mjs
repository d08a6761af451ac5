// The middleware among routers, logins, WebSockets and outages.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import test from "node:test";
import websocket from "@fastify/websocket";
import express from "express";
import fastify from "fastify";
import rlserver from "rlserver";
import { WebSocket, WebSocketServer } from "ws";

const { decisionOf, expressLimit, expressUpgrade, fastifyLimit, Limiter, setCost } = rlserver;
const warnings = [];
const settings = { password: "app-password", timeoutMs: 10_000, warn: (message) => warnings.push(message) };
const limiter = new Limiter(process.env.RLSERVER, settings);
const ok = (_, response) => response.send("ok");
const asAsked = (request, response) => response.status(Number(request.headers.status ?? 200)).send("ok");
const failures = (status) => status === 401;
const billed = (status) => status < 300;

/** A new client of the tier app. */
function newClient(identity = {}) {
  const client = randomUUID();
  const used = async (policy) => {
    const uri = { logins: "POST /signin", slots: "GET /slot" }[policy];
    const rows = await limiter.usage(client, { tier: "app", uri });
    return rows.find((row) => row.policy === `app-${policy}`).used;
  };
  const expectUsed = async (want) => {
    for (const [policy, units] of Object.entries(want)) {
      for (let got, deadline = Date.now() + 10_000; (got = await used(policy)) !== units; ) {
        assert.ok(Date.now() < deadline, `${policy} has used ${got}, want ${units}`);
      }
    }
  };
  return { client, expectUsed, identify: () => ({ client, tier: "app", ...identity }) };
}

async function serve(t, app) {
  await app.ready?.();
  const server = app.server ?? http.createServer(app);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const { port } = server.address();
  const begin = (line, headers) => {
    const [method, path] = line.split(" ");
    return http.request({ host: "127.0.0.1", port, method, path, headers, agent: false }).end();
  };
  const send = async (line, headers) => {
    const [response] = await once(begin(line, headers), "response");
    return { status: response.statusCode, headers: response.headers, body: await text(response) };
  };
  const expect = async (want, line, headers) => assert.equal((await send(line, headers)).status, want, line);
  return { server, port, begin, send, expect };
}

/** Returns a limiter whose only node can be taken away, and a clock that only the test advances. */
async function unreliable(t) {
  const node = { down: false, peeks: 0, now: Math.ceil(performance.now()) };
  t.mock.method(performance, "now", () => node.now);
  const relay = net.createServer((socket) => {
    const upstream = net.connect(process.env.RLSERVER.split(":")[1], "127.0.0.1");
    upstream.pipe(socket).on("error", () => {});
    socket.on("close", () => upstream.destroy());
    socket.on("data", (data) => {
      if (node.down) return socket.destroy();
      if (data.includes("PEEK")) node.peeks++;
      upstream.write(data);
    });
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  node.limiter = new Limiter(`127.0.0.1:${relay.address().port}`, settings);
  t.after(() => node.limiter.close());
  t.after(() => relay.close());
  return node;
}

// Each builds an application that has a middleware for each of the options.
const frameworks = {
  Express: (stack, handler = asAsked, asked = limiter) =>
    express().set("env", "test").use(...stack.map((options) => expressLimit(asked, options)), handler),
  Fastify: (stack, handler = asAsked, asked = limiter) =>
    fastify().all("/*", { onRequest: stack.map((options) => fastifyLimit(asked, options)) }, handler),
};

for (const [name, build] of Object.entries(frameworks)) {
  test(`${name}: the same question is charged once, and different ones stack`, async (t) => {
    const [user, team] = [newClient(), newClient()];
    const { expect } = await serve(t, build([user, team, user, team].map(({ identify }) => ({ identify }))));
    await expect(200, "GET /slot");
    for (const { expectUsed } of [user, team]) await expectUsed({ requests: 1, slots: 0 });
  });

  test(`${name}: the options of a repeated question take effect`, async (t) => {
    const { identify, expectUsed } = newClient();
    const stack = [{ identify, countIf: { price: billed } }, { identify, countIf: { failures } }];
    await (await serve(t, build(stack))).expect(200, "POST /signin");
    await expectUsed({ requests: 1, credits: 1, logins: 0 });
    await (await serve(t, build([{ identify }, stack[1]]))).expect(200, "POST /signin");
    assert.match(warnings.join(), /charged twice: give handlerCost and countIf to the first/);
  });

  test(`${name}: a refused path costs nothing`, async (t) => {
    const { identify, expectUsed } = newClient();
    for (const handlerCost of [false, true]) {
      await (await serve(t, build([{ identify, handlerCost }]))).expect(400, "POST /models/../reports");
    }
    await expectUsed({ requests: 0, credits: 0, tokens: 0 });
  });

  test(`${name}: a denial further in returns the estimate and the price`, async (t) => {
    const { identify, expectUsed } = newClient({ costs: { tokens: 4000 } });
    const inner = { identify: newClient({ cost: 1001 }).identify };
    await (await serve(t, build([{ identify, handlerCost: true }, inner]))).expect(429, "POST /reports");
    await expectUsed({ requests: 1, credits: 0, tokens: 0 });
  });

  test(`${name}: only the named costs depend on the status`, async (t) => {
    const { identify, expectUsed } = newClient({ costs: { tokens: 4000 } });
    const options = { identify, handlerCost: true, countIf: { tokens: billed, price: billed } };
    const { expect } = await serve(t, build([options], (request, response) => {
      if (request.headers.status === "500") throw new Error("the handler failed");
      setCost(request, { costs: { tokens: 7 } });
      asAsked(request, response);
    }));
    for (const status of [307, 404, 422, 500, 200]) await expect(status, "POST /reports", { status });
    await expectUsed({ requests: 5, credits: 50, tokens: 7 });
  });

  test(`${name}: the name cost stands for all policies, and a broken function counts`, async (t) => {
    for (const [cost, want] of [[billed, 0], [() => {}, 1], [() => assert.fail("broken"), 1]]) {
      const { identify, expectUsed } = newClient();
      await (await serve(t, build([{ identify, countIf: { cost } }]))).expect(404, "GET /slot", { status: 404 });
      await expectUsed({ slots: 0, requests: want, credits: want });
    }
    assert.match(warnings.join(), /countIf failed for cost/);
  });

  test(`${name}: a settlement has room for the names of countIf`, async (t) => {
    const many = (count) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`a${i}`, "x"]));
    for (const [attrs, status] of [[many(14), 200], [many(15), 500], [{ failures: 1 }, 500]]) {
      const { identify, expectUsed } = newClient({ attrs });
      await (await serve(t, build([{ identify, countIf: { failures } }]))).expect(status, "POST /signin");
      await expectUsed({ logins: 0 });
    }
    const { identify } = newClient({ attrs: many(14) });
    const { send } = await serve(t, build([{ identify, countIf: { failures } }, { identify, countIf: { billed } }]));
    assert.match((await send("POST /signin")).body, /at most 15 names.*failures, billed/);
  });

  test(`${name}: 5 of 100 parallel guesses pass`, async (t) => {
    const { identify, expectUsed } = newClient();
    const events = new EventEmitter();
    let decided = 0;
    const count = () => ++decided === 100 && events.emit("all");
    const all = once(events, "all");
    const { send } = await serve(t, build([{ identify, countIf: { failures } }], (_, response) => {
      void all.then(() => void response.status(401).send("wrong"));
      count();
    }));
    const answers = await Promise.all(Array.from({ length: 100 }, () => send("POST /signin").finally(count)));
    assert.equal(answers.filter(({ status }) => status === 401).length, 5);
    await expectUsed({ logins: 5 });
  });

  test(`${name}: a visitor who disconnects counts`, async (t) => {
    const { identify, expectUsed } = newClient();
    const { begin } = await serve(t, build([{ identify, countIf: { price: () => false } }], (request, response) => {
      request.socket.once("close", () => response.send("too late"));
      sent.destroy();
    }));
    const sent = begin("GET /slot");
    await once(sent, "error");
    await expectUsed({ slots: 0, credits: 1 });
  });

  test(`${name}: the application reads the decision, and writes the denial`, async (t) => {
    const denied = async (request, response, { policy }) => response.send({ policy, url: request.url });
    const stack = [1, 600, 2].map((cost) => ({ identify: newClient({ cost }).identify, denied }));
    const handler = (request, response) => response.send(`${decisionOf(request).remaining}`);
    const { send } = await serve(t, build(stack, handler));
    assert.equal((await send("GET /a")).body, "400");
    const { status, headers, body } = await send("GET /a");
    assert.deepEqual([status, JSON.parse(body)], [429, { policy: "app-requests", url: "/a" }]);
    assert.match(`${headers["content-type"]} ${headers["retry-after"]}`, /^application\/json.* \d+$/);
    assert.equal(JSON.parse((await send("GET /a/../b")).body).status, 400);
    assert.equal(decisionOf({}), undefined);
  });

  test(`${name}: a settlement has the query`, async (t) => {
    const { client, identify, expectUsed } = newClient();
    await (await serve(t, build([{ identify, countIf: { cost: () => false } }]))).expect(200, "GET /search?q=a");
    await expectUsed({ credits: 0 });
    assert.ok((await limiter.check(client, { uri: "GET /search?q=a" })).allowed);
  });

  test(`${name}: a fragment gets no bucket of its own`, async (t) => {
    const { identify } = newClient();
    const { send } = await serve(t, build([{ identify }], ({ query }, response) => response.send(`q=${query.q}`)));
    const served = [];
    for (const rest of ["?q=a", "#q=a", "", "#q=a&?q=b", "?q=a#1"]) {
      const { status, body } = await send(`GET /search${rest}`);
      if (status === 200) served.push(body);
    }
    assert.deepEqual(served, [...new Set(served)]);
  });

  test(`${name}: a new query lifts no denial in an outage`, async (t) => {
    const node = await unreliable(t);
    const { identify } = newClient({ tier: undefined });
    const { expect } = await serve(t, build([{ identify }], ok, node.limiter));
    await expect(200, "GET /search?q=a");
    await expect(200, "GET /search?q=b");
    await expect(429, "GET /search?q=a");
    node.down = true;
    await expect(429, "GET /search?q=secret");
    assert.doesNotMatch(warnings.join(), /secret/);
  });

  test(`${name}: identify may return only the client`, async (t) => {
    const number = Date.now();
    for (const [first, again] of [[name, { client: name }], [number, `${number}`], [{ client: -number }, -number]]) {
      await (await serve(t, build([{ identify: () => first }]))).expect(200, "POST /login");
      await (await serve(t, build([{ identify: () => again }]))).expect(429, "POST /login");
    }
    const { send } = await serve(t, build([{ identify: () => ["bob"] }]));
    assert.match((await send("GET /")).body, /identify must return the client/);
  });

  for (const handlerCost of [false, true]) {
    test(`${name}: a denial lasts through an outage, with handlerCost ${handlerCost}`, async (t) => {
      const node = await unreliable(t);
      const [flooder, guesser, other] = Array.from({ length: 3 }, () => ({ user: randomUUID() }));
      await limiter.check(flooder.user, { tier: "app", cost: 1000 });
      await limiter.check(guesser.user, { tier: "app", uri: "POST /signin", cost: 5 });
      const options = { identify: ({ headers }) => ({ client: headers.user, tier: "app" }), handlerCost };
      const { send, expect } = await serve(t, build([options], ok, node.limiter));
      for (let i = 0; i < 20; i++) await expect(429, `GET /items/${i}`, flooder);
      await expect(429, "POST /signin", guesser);
      const wait = Number((await send("POST /signin", guesser)).headers["retry-after"]);
      assert.equal(node.peeks, 2);

      node.down = true;
      await expect(429, "GET /never/seen", { ...flooder, host: "other.example" });
      await expect(429, "POST //%53ignIn/", { ...guesser, host: "other.example" });
      await expect(200, "GET /items/1", guesser);
      await expect(200, "POST /signin", other);
      node.now += (wait - 2) * 1000;
      assert.equal((await send("POST /signin", guesser)).headers["retry-after"], "2");
      node.now += 2000;
      await expect(200, "POST /signin", guesser);
    });
  }

  test(`${name}: no denial is repeated without repeatDenials, or after an allowed request`, async (t) => {
    const node = await unreliable(t);
    for (const repeatDenials of [false, true]) {
      const { client, identify } = newClient();
      const all = await limiter.reserve(client, { tier: "app", cost: 1000 });
      const { expect } = await serve(t, build([{ identify, repeatDenials }], ok, node.limiter));
      node.down = false;
      await expect(429, "GET /");
      await all.settle({ cost: 0 });
      if (repeatDenials) await expect(200, "GET /");
      node.down = true;
      await expect(200, "GET /");
    }
  });
}

test("Fastify sends what denied returns, unless denied answers by itself", { timeout: 60_000 }, async (t) => {
  for (const denied of [
    () => ({ own: true }),
    async () => '{"own":true}',
    () => Readable.from(['{"own":true}']),
    (_, reply) => reply.send({ own: true }),
    (_, reply) => Readable.from(['{"own":true}']).pipe(reply.raw),
    (_, reply) => setImmediate(() => reply.send({ own: true })),
    (_, reply) => void setImmediate(() => reply.send({ own: true })),
  ]) {
    const { send } = await serve(t, frameworks.Fastify([{ identify: newClient({ cost: 1001 }).identify, denied }]));
    const { status, body, headers } = await send("GET /");
    assert.deepEqual([status, body, headers["x-ratelimit-limit"]], [429, '{"own":true}', "1000"], `${denied}`);
  }
});

test("the memory of denials is bounded", async (t) => {
  t.mock.method(performance, "now", () => 0);
  const denials = new (await import("rlserver/dist/denials.js")).Denials();
  const question = (client, uri) => ({ client, particular: () => ({ uri }), general: () => ({}) });
  const denial = { allowed: false, waitMs: 1 };
  for (let i = 0; i <= 10_000; i++) await denials.learn(question(`${i}`, "/0"), denial);
  for (let i = 1; i <= 8; i++) await denials.learn(question("2", `/${i}`), denial);
  const kept = (client, uri) => denials.repeat(question(client, uri), {}) !== undefined;
  assert.deepEqual([kept("0", "/0"), kept("1", "/0"), kept("2", "/0"), kept("2", "/1")], [false, true, false, true]);
});

test("routers at any depth charge a request once", async (t) => {
  const { identify, expectUsed } = newClient();
  const own = new Limiter(process.env.RLSERVER, settings); // it has not warned yet
  const limit = expressLimit(own, { identify });
  const router = (path) => express.Router().use(limit).all(path, ok);
  const api = () => express().use("/api", router("/a"), router("/b"), router("/c"));
  await (await serve(t, api())).expect(200, "GET /api/c");
  await expectUsed({ requests: 1 });
  const { expect } = await serve(t, express().use(limit, api()).use("/api/users", router("/:name")));
  await expect(200, "GET /api/users/ada");
  await expectUsed({ requests: 2 });

  await expect(200, "POST /api/users/signin");
  await expectUsed({ logins: 1 });
  assert.match(warnings.join(), /app-logins matches only below a mount/);
});

test("a price that matches only below a deeper mount is charged", async (t) => {
  const own = new Limiter(process.env.RLSERVER, settings); // it has not warned yet
  for (const [outer, identity, want] of [
    ["/", {}, { requests: 2, credits: 51 }],
    ["/api", {}, { requests: 1, credits: 50 }],
    ["/", { cost: 3 }, { requests: 3, credits: 3 }],
    ["/", { costs: { price: 7 } }, { requests: 1, credits: 7 }],
  ]) {
    const { identify, expectUsed } = newClient(identity);
    const limit = expressLimit(own, { identify });
    await (await serve(t, express().use(outer, limit).use("/api", limit, ok))).expect(200, "POST /api/reports");
    await expectUsed(want);
  }
  assert.match(warnings.join(), /the price 50 matches only below a mount/);
});

test("over HTTP/2, a request lasts until its handler ends", async (t) => {
  const { identify, expectUsed } = newClient({ costs: { tokens: 40 } });
  const events = new EventEmitter();
  const app = fastify({ http2: true }).addHook("onRequest", fastifyLimit(limiter, { identify, handlerCost: true }));
  app.get("/slot", async (request, reply) => {
    if (!request.headers.leaves) return "ok";
    leaving.close(http2.constants.NGHTTP2_CANCEL);
    await once(reply.raw, "close");
    events.emit("gone");
    await once(events, "go on");
    setCost(request, { costs: { tokens: 9000 } });
    return "too late";
  });
  const session = http2.connect(`http://127.0.0.1:${(await serve(t, app)).port}`);
  t.after(() => session.destroy());
  const status = async (method) => {
    const [headers] = await once(session.request({ ":method": method, ":path": "/slot" }).resume(), "response");
    return headers[":status"];
  };
  const leaving = session.request({ ":path": "/slot", leaves: "yes" });
  await once(events, "gone");
  assert.equal(await status("GET"), 429);
  events.emit("go on");
  await expectUsed({ tokens: 9000, slots: 0 });
  for (const method of ["HEAD", "GET"]) {
    assert.equal(await status(method), 200);
    await expectUsed({ slots: 0 });
  }
});

/** Calls a middleware with a mock, whose response ends without an event. */
function withMock(socket, options) {
  const limit = expressLimit(limiter, options);
  return (method, originalUrl, headers) => new Promise((resolve, reject) => {
    const nothing = () => {};
    const response = { getHeader: nothing, setHeader: nothing, once: nothing, write: nothing };
    response.end = () => resolve(Object.assign(response, { writableFinished: true }));
    const handle = () => Object.assign(response, { statusCode: Number(headers.status) }).end();
    limit({ method, originalUrl, headers, socket }, response, (error) => (error ? reject(error) : handle()));
  });
}

// Tests and the adapters for serverless platforms have no connection. Each returns a function that sends a request.
const standIns = {
  "inject of Fastify": (options) => (method, url, headers) => frameworks.Fastify([options]).inject({ method, url, headers }),
  "a plain object as the socket": (options) => withMock({}, options),
  "no socket": (options) => withMock(undefined, options),
  "null as the socket": (options) => withMock(null, options),
};

for (const [name, build] of Object.entries(standIns)) {
  test(`${name}: requests are limited and settled`, { timeout: 60_000 }, async () => {
    const limited = build({ identify: newClient({ cost: 500 }).identify });
    for (const want of [200, 200, 429]) assert.equal((await limited("GET", "/", { status: 200 })).statusCode, want);

    const { identify, expectUsed } = newClient();
    const send = build({ identify, countIf: { failures } });
    for (const status of [200, 401, 200]) await send("POST", "/signin", { status });
    await send("GET", "/slot", { status: 200 });
    await expectUsed({ requests: 4, logins: 1, slots: 0 });
  });
}

test("an injected request whose response is destroyed frees its unit", { timeout: 60_000 }, async () => {
  const { identify, expectUsed } = newClient();
  const app = frameworks.Fastify([{ identify }], (_, { raw }) => void raw.writeHead(200).destroy());
  await assert.rejects(app.inject("/slot"));
  await expectUsed({ requests: 1, slots: 0 });
});

test("over HTTP/2, no handler runs for a visitor who has left before the decision", async (t) => {
  const { identify, expectUsed } = newClient();
  const leave = async (request) => {
    leaving.close(http2.constants.NGHTTP2_CANCEL);
    await once(request.raw, "close");
    return identify();
  };
  const handler = t.mock.fn(ok);
  const app = fastify({ http2: true }).get("/slot", { onRequest: fastifyLimit(limiter, { identify: leave }) }, handler);
  const session = http2.connect(`http://127.0.0.1:${(await serve(t, app)).port}`);
  t.after(() => session.destroy());
  const leaving = session.request({ ":path": "/slot" });
  await expectUsed({ requests: 1, slots: 0 });
  assert.equal(handler.mock.callCount(), 0);
});

// Each serves WebSockets with GET /slot, and the handler with POST /slot.
const withWebSockets = {
  async Express(t, options, connected, handler = ok) {
    const sockets = new WebSocketServer({ noServer: true });
    const app = express().use(expressLimit(limiter, options)).post("/slot", handler);
    app.get("/slot", (request) => sockets.handleUpgrade(request, request.socket, Buffer.alloc(0), connected));
    const site = await serve(t, app);
    site.server.on("upgrade", expressUpgrade(app));
    return site;
  },
  async Fastify(t, options, connected, handler = ok) {
    const app = fastify().post("/slot", handler);
    await app.register(websocket);
    app.addHook("onRequest", fastifyLimit(limiter, options));
    return serve(t, app.get("/slot", { websocket: true }, connected));
  },
};

async function connect(t, port) {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/slot`);
  await once(socket, "open");
  t.after(() => socket.terminate());
  return socket;
}

for (const [name, start] of Object.entries(withWebSockets)) {
  test(`${name}: a WebSocket holds its unit until it closes`, async (t) => {
    const { identify, expectUsed } = newClient();
    const echo = (socket) => socket.on("message", (data) => socket.send(data));
    const { port } = await start(t, { identify }, echo);
    for (const leave of ["close", "terminate", "close"]) {
      const socket = await connect(t, port);
      socket.send("hello");
      assert.equal(`${(await once(socket, "message"))[0]}`, "hello");
      await assert.rejects(connect(t, port), /429/);
      socket[leave]();
      await expectUsed({ slots: 0 });
    }
  });

  test(`${name}: a WebSocket is never left out, always counts, and can report when it closes`, async (t) => {
    const { identify, expectUsed } = newClient({ costs: { tokens: 40 } });
    const options = { identify, exclude: ["/slot"], handlerCost: true, countIf: { tokens: () => false } };
    const report = (socket, request) => socket.on("close", () => setCost(request, { costs: { tokens: 7 } }));
    const { port } = await start(t, options, report);
    (await connect(t, port)).close();
    await expectUsed({ slots: 0, tokens: 7 });
  });

  test(`${name}: the header Upgrade does not free the unit of a running handler`, async (t) => {
    const { identify, expectUsed } = newClient();
    let running;
    const { begin, port } = await start(t, { identify }, ok, (request, response) => {
      running = response;
      request.socket.destroy();
    });
    await once(begin("POST /slot", { connection: "upgrade", upgrade: "websocket" }), "error");
    await assert.rejects(connect(t, port), /429/);
    running.send("too late");
    await expectUsed({ slots: 0 });
  });
}

test("a handshake behind an unanswered request, or with a body, is refused", async (t) => {
  const { port, expect } = await withWebSockets.Express(t, {}, ok, () => {});
  const socket = net.connect(port, "127.0.0.1");
  const request = (method, more) => `${method} /slot HTTP/1.1\r\nHost: a\r\n${more}\r\n`;
  socket.write(request("POST", "") + request("GET", "Connection: upgrade\r\nUpgrade: websocket\r\n"));
  assert.equal(await text(socket), "");
  await expect(400, "POST /other", { connection: "upgrade", upgrade: "h2c", "content-length": 1 });
  await expect(404, "GET /other", { connection: "upgrade", upgrade: "websocket" });
});

test("wrong options", () => {
  for (const countIf of [billed, [billed], new Map(), "price", { price: 200 }, { "a b": billed }, { address: billed }]) {
    assert.throws(() => expressLimit(limiter, { countIf }), /countIf must map/);
  }
  assert.throws(() => expressLimit(limiter, { denied: "no" }), /denied must/);
  assert.throws(() => expressLimit(limiter, { repeatDenials: 1 }), /repeatDenials must/);
});
