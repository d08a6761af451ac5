// go test ./tests/packages starts the server, and runs these tests with the installed package.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import dns from "node:dns";
import { EventEmitter, once } from "node:events";
import { closeSync, openSync, read, readFileSync, rmSync, writeSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import test from "node:test";
import { inspect, promisify } from "node:util";
import { AccessError, DeniedError, InvalidError, Limiter, UnavailableError } from "rlserver";
import { readDecision } from "rlserver/dist/commands.js";
import { Timeout } from "rlserver/dist/connection.js";
import { respond } from "rlserver/dist/response.js";

const { RLSERVER, RLSERVER_TLS, TLS_CA, TLS_CERT, TLS_KEY, CASES } = process.env;
const connect = (options, address = RLSERVER) =>
  new Limiter(address, { password: "app-password", timeoutMs: 10_000, warn() {}, ...options });
const limiter = connect();
const remaining = async (key) => (await limiter.allow(key, 100, "365d", { cost: 0 })).remaining;
const used = async (key) => Object.fromEntries((await limiter.usage(key, { tier: "llm" })).map((u) => [u.policy, u.used]));

async function eventually(condition) {
  for (const deadline = Date.now() + 30_000; !(await condition()); ) assert.ok(Date.now() < deadline, `${condition}`);
}

/**
 * Relays to the server. Each command gets the next fault: "lose" it, "drop" its reply and hang up, "mute" the
 * connection, or let its replies "trickle" at 9,000 bytes per second. While the relay is loading, it refuses
 * decisions and probes with LOADING. It replies to RL.NODE.RANK with its rank, if it has one.
 */
async function relay(t, ...faults) {
  const proxy = Object.assign(new EventEmitter(), { sent: [], faults });
  const listener = net.createServer((client) => {
    const server = net.connect(RLSERVER.split(":")[1], "127.0.0.1");
    let fault;
    t.after(() => client.destroy());
    client.on("error", () => {}).on("close", () => server.end());
    client.on("data", (data) => {
      const refused = proxy.loading && `${data}`.match(/RL\.|PING/gi);
      if (refused) return client.write("-LOADING rlserver is starting\r\n".repeat(refused.length));
      if (/RL\.(?!NODE)/.test(data)) {
        fault ??= faults.shift();
        proxy.sent.push(`${data}`);
        proxy.emit("sent");
      }
      if (proxy.rank) data = `${data}`.replace("*1\r\n$12\r\nRL.NODE.RANK", () => `*2\r\n$4\r\nECHO\r\n$1\r\n${proxy.rank}`);
      return fault === "lose" ? client.destroy() : server.write(data);
    });
    server.on("data", (data) => {
      if (fault === "drop") return client.destroy();
      if (fault !== "trickle") return fault === "mute" || client.write(data);
      client.write(data.subarray(0, 450));
      server.pause().unshift(data.subarray(450));
      setTimeout(() => server.resume(), 50);
    });
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  t.after(() => listener.close());
  return Object.assign(proxy, { address: `127.0.0.1:${listener.address().port}`, listener });
}

test("responses are those of the Go middleware", () => {
  for (const want of JSON.parse(readFileSync(CASES))) {
    const { headers, status, body } = respond(readDecision(want.reply), want.asked_ms, want.arrived_ms);
    const aboutBody = want.body && { "content-type": "application/problem+json", "cache-control": "no-store" };
    assert.deepEqual(headers, { ...want.headers, ...aboutBody }, want.name);
    assert.deepEqual([status, body && JSON.parse(body)], [want.body?.status, want.body], want.name);
  }
});

test("allow", async () => {
  const key = randomUUID();
  await limiter.allow(key, 1, "1h", { burst: 3, peek: true });
  assert.deepEqual(await limiter.allow(key, 1, "3600s", { burst: 3, cost: 2 }), {
    ...{ allowed: true, limit: 3, remaining: 1, waitMs: 0, resetMs: 7_200_000 },
    ...{ policy: null, perWindow: 0, windowMs: 0, fallback: false },
  });
  const denial = await limiter.allow(key, 1, "1h", { burst: 3, cost: 4 });
  assert.deepEqual([denial.allowed, denial.waitMs], [false, -1]);
  assert.equal((await limiter.allow(randomUUID(), 1, "1.001s")).resetMs, 1001);
});

test("whole usage", async () => {
  const [key, began] = [randomUUID(), Date.now()];
  for (const costs of [{}, { price: 1 }]) {
    const reservation = await limiter.reserve(key, { tier: "metered", endpoint: "POST /embed" }); // its price is 5
    await reservation.settle({ costs });
  }
  assert.deepEqual(await limiter.usage(key, { tier: "metered" }), []);
  const rows = await limiter.usage(key, { tier: "metered", all: true });
  const { limit, used, over, overage, startMs, endMs } = rows.find((row) => row.policy === "credits");
  assert.deepEqual({ limit, used, over, overage }, { limit: 4, used: 6, over: 2, overage: 20 });
  assert.ok(startMs <= began && began < endMs);
  await assert.rejects(limiter.usage(key, { all: "yes" }), /all must/);
});

test("check and usage", async () => {
  const key = randomUUID();
  const request = { tier: "free", uri: "GET /Items/", address: "192.0.2.1", attrs: { team: 7, org: null } };
  const { policy, remaining, perWindow } = await limiter.check(key, { ...request, cost: 2 });
  assert.deepEqual([policy, remaining, perWindow], ["free", 3, 5]);
  const [{ resetMs, ...usage }] = await limiter.usage(key, request);
  assert.deepEqual(usage, { policy: "free", limit: 5, used: 2, remaining: 3, granted: 0 });
  assert.ok(resetMs > 0);
});

test("a wrong argument is an error", async () => {
  for (const [call, message] of [
    [() => limiter.allow("k", 1, "soon"), /window.*soon/],
    [() => limiter.allow("k", NaN, "1s"), /limit.*NaN/],
    [() => limiter.allow(undefined, 1, "1s"), /key.*undefined/],
    [() => limiter.allow("", 1, "1s"), /key/],
    [() => limiter.allow("k".repeat(70_000), 1, "1s"), /key.*70000/],
    [() => limiter.allow("k", 1, "1s", 20), /burst/],
    [() => limiter.check("k", { api_key: "x" }), /api_key.*apiKey/],
    [() => limiter.check("k", { address: "TRYAGAIN" }), /ADDRESS/],
    [() => limiter.reserve("k", 1), /window/],
    [() => limiter.reserve("k", { peek: true }), /peek/],
    [async () => new Limiter("a:secret@host:1"), /host:port.*"\.\.\.@host:1"/],
    [async () => new Limiter([]), /empty list/],
    [async () => new Limiter(["a:1", "b"]), /"b"/],
    [async () => connect({ timeout: 5 }), /timeoutMs/],
    [async () => connect({ failOpen: "false" }), /failOpen/],
    [async () => connect({ tls: { key: "client.key" } }), /PEM/],
  ]) {
    await assert.rejects(call, { name: "InvalidError", message });
  }
});

test("a wrong password is an error that shows no secret", async () => {
  for (const options of [{ password: "hunter2" }, { password: undefined }, { username: "reader" }]) {
    const refused = connect(options);
    for (const attrs of [{}, { a: 1, b: 2, c: 3 }, {}]) {
      const error = await refused.check("k", { apiKey: "hunter2", attrs }).catch((error) => error);
      assert.ok(error instanceof AccessError, inspect(error));
      assert.doesNotMatch(inspect(error, { depth: 9 }), /hunter2/);
    }
  }
});

test("TLS", async () => {
  const [ca, cert, key] = [TLS_CA, TLS_CERT, TLS_KEY].map((path) => readFileSync(path));
  assert.equal((await connect({ tls: { ca, cert, key } }, RLSERVER_TLS).check("k")).fallback, false);
  for (const tls of [true, { ca, cert, key, servername: "other.test" }]) {
    await assert.rejects(connect({ tls }, RLSERVER_TLS).check("k"), AccessError);
  }
});

test("a mistake in the address or TLS is no outage", async () => {
  const ca = readFileSync(TLS_CA);
  for (const [tls, address] of [
    [false, RLSERVER_TLS],
    [{ ca }, RLSERVER],
    [{ ca }, RLSERVER_TLS],
    [false, process.env.RLSERVER_HTTP],
  ]) {
    const refused = connect({ tls }, address);
    for (let i = 0; i < 3; i++) await assert.rejects(refused.allow("k", 1, "1s"), AccessError, address);
  }
});

test("an outage shows in the result and once in the log", async (t) => {
  const { address, listener } = await relay(t);
  await once(listener.close(), "close");
  for (const failOpen of [true, false]) {
    const warn = t.mock.fn();
    const down = connect({ failOpen, warn }, address);
    for (const decision of [await down.check("k"), await down.allow("k", 1, "1s")]) {
      assert.deepEqual([decision.allowed, decision.fallback], [failOpen, true]);
      assert.match(decision.error.message, /ECONNREFUSED/);
    }
    assert.equal(warn.mock.callCount(), 1);
    await assert.rejects(down.usage("k"), UnavailableError);
  }
});

for (const fault of ["drop", "mute"]) {
  test(`a call without ID is sent once: ${fault}`, async (t) => {
    const key = randomUUID();
    const faulty = connect({ timeoutMs: 1000 }, (await relay(t, fault)).address);
    assert.ok((await faulty.allow(key, 100, "365d")).fallback);
    await eventually(async () => !(await faulty.allow("other", 7, "1s")).fallback);
    assert.equal(await remaining(key), 99);
  });
}

test("a burst on a busy event loop is counted exactly", async () => {
  const key = randomUUID();
  const busy = connect({ timeoutMs: 1000 });
  const calls = Array.from({ length: 1000 }, () => busy.allow(key, 100, "365d"));
  for (const end = Date.now() + 1100; Date.now() < end; );
  assert.equal((await Promise.all(calls)).filter((decision) => decision.allowed).length, 100);
});

test("a burst that outlasts the timeout waits its turn", async (t) => {
  const key = randomUUID();
  const slow = connect({ timeoutMs: 1000 }, (await relay(t, "trickle")).address);
  const decisions = await Promise.all(Array.from({ length: 300 }, () => slow.allow(key, 1, "365d")));
  assert.equal(decisions.filter((decision) => decision.allowed).length, 1);
});

test("waits that share a timer each get a whole timeout", async (t) => {
  const interval = t.mock.method(globalThis, "setInterval").mock;
  const timeout = new Timeout(3_600_000);
  const ends = [];
  let step;
  for (step = 1; step <= 20; step++) {
    if (step === 1 || step === 5) timeout.wait(new Promise(() => {})).catch(() => ends.push(step));
    await interval.calls[0].arguments[0]();
  }
  assert.deepEqual([ends, interval.callCount()], [[10, 15], 1]);
});

test("null is absent", async () => {
  assert.equal((await limiter.allow(randomUUID(), 3, "1h", { cost: null, burst: null, algo: null })).remaining, 2);
  assert.ok((await limiter.check("k", { tier: null, attrs: null, cost: null, costs: null, peek: null })).allowed);
});

test("a reservation settles once", async () => {
  const key = randomUUID();
  const request = { tier: "llm", costs: { tokens: 40 } };
  const reservation = await limiter.reserve(key, request);
  assert.deepEqual(await used(key), { streams: 1, tokens: 40 });
  await assert.rejects(limiter.reserve(key, { tier: "llm", costs: { tokens: 61 } }), DeniedError);
  await reservation.settle({ costs: { tokens: 15 } });
  await reservation.settle();
  assert.deepEqual(await used(key), { streams: 0, tokens: 15 });
  await assert.rejects((await limiter.reserve(key, request)).settle({ costs: { token: 1 } }), InvalidError);
  assert.deepEqual(await used(key), { streams: 0, tokens: 55 });
});

test("calls with an ID are repeated, and charged once", async (t) => {
  const key = randomUUID();
  const { address } = await relay(t, "drop", undefined, "lose", "lose", "lose");
  const reservation = await connect({}, address).reserve(key, 100, "365d", { cost: 40 });
  assert.equal(reservation.decision.remaining, 60);
  await reservation.settle({ cost: 15 });
  await eventually(async () => (await remaining(key)) === 85);
});

test("failing closed returns the estimate", async (t) => {
  const key = randomUUID();
  const closed = connect({ failOpen: false }, (await relay(t, "drop", "drop")).address);
  await assert.rejects(closed.reserve(key, 100, "365d", { cost: 40 }), (error) => error.decision.fallback);
  await eventually(async () => (await remaining(key)) === 100);
});

for (const [name, username, lookups, ...limit] of [
  ["a policy that the decision does not name", "default", 2, { tier: "llm", costs: { tokens: 99 } }],
  ["a user who may not read", "decider", 1, { tier: "llm" }],
  ["a limit of its own", "default", 0, 1, "3s", { algo: "concurrency" }],
]) {
  test(`the lease is renewed for ${name}`, { timeout: 30_000 }, async (t) => {
    const proxy = await relay(t);
    const reservation = await connect({ username }, proxy.address).reserve(randomUUID(), ...limit);
    while (proxy.sent.filter((command) => command === proxy.sent[0]).length < 3) await once(proxy, "sent");
    await reservation.settle();
    assert.equal(proxy.sent.filter((command) => command.includes("RL.INSPECT")).length, lookups);
  });
}

/** Charges enough keys for each server to get some, and returns the number of fallbacks. */
async function chargeMany(limiter, key) {
  let fallbacks = 0;
  for (let i = 0; i < 30; i++) fallbacks += (await limiter.allow(`${key}-${i}`, 100, "365d")).fallback;
  return fallbacks;
}

async function listen(t, host, port, serve) {
  const listener = net.createServer((client) => {
    t.after(() => client.destroy());
    serve(client.on("error", () => {}));
  });
  await once(listener.listen(port, host), "listening");
  t.after(() => listener.close());
  return listener.address().port;
}

test("the default timeout is 200 ms", async (t) => {
  const paused = connect({ timeoutMs: undefined }, `127.0.0.1:${await listen(t, "127.0.0.1", 0, () => {})}`);
  assert.match((await paused.check("k")).error.message, /no reply within 200 ms/);
});

test("a server that refuses the login is skipped", async (t) => {
  const [key, proxy] = [randomUUID(), await relay(t)];
  const both = connect({}, [process.env.RLSERVER_OTHER_PASSWORD, proxy.address]);
  assert.equal(await chargeMany(both, key), 0);
  proxy.loading = true;
  for (let i = 0; i < 10; i++) await assert.rejects(both.allow(`${key}-${i}`, 100, "365d"), AccessError);
});

test("an unsent call goes to the next server", async (t) => {
  const key = randomUUID();
  const [dead, starting] = [await relay(t), await relay(t)];
  await once(dead.listener.close(), "close");
  starting.loading = true;
  const paused = `127.0.0.1:${await listen(t, "127.0.0.1", 0, () => {})}`;
  assert.equal(await chargeMany(connect({ timeoutMs: 1000 }, [dead.address, paused, starting.address, RLSERVER]), key), 0);
  for (let i = 0; i < 30; i++) assert.equal(await remaining(`${key}-${i}`), 99);
});

for (const fault of ["drop", "mute"]) {
  test(`a failed server is skipped until it answers: ${fault}`, async (t) => {
    const proxy = await relay(t, fault);
    const both = connect({ timeoutMs: 1000 }, [proxy.address, RLSERVER]);
    let lost;
    await eventually(async () => (await both.allow((lost = randomUUID()), 100, "365d")).fallback);
    proxy.loading = true;
    assert.equal(await chargeMany(both, randomUUID()), 0);
    assert.deepEqual([proxy.sent.length, await remaining(lost)], [1, 99]); // it was not sent again
    proxy.loading = false;
    await eventually(async () => !(await both.allow(lost, 100, "365d")).fallback && proxy.sent.length > 1);
  });
}

test("the home gets all calls, and its heir those during its failure", async (t) => {
  const all = [await relay(t), await relay(t), await relay(t)];
  const [, heir, home] = all;
  [home.rank, heir.rank] = [1, 2];
  const three = connect({}, all.map((proxy) => proxy.address));
  const calls = async () => {
    for (const proxy of all) proxy.sent = [];
    assert.equal(await chargeMany(three, randomUUID()), 0);
    return all.map((proxy) => proxy.sent.length > 0).join();
  };
  await eventually(async () => (await calls()) === "false,false,true");
  home.loading = true;
  await eventually(async () => (await calls()) === "false,true,false");
  [home.loading, home.rank, heir.rank] = [false, 0, 0];
  await eventually(async () => (await calls()) === "true,true,true");
});

test("a settlement is retried on another server", async (t) => {
  const key = randomUUID();
  const both = [await relay(t), await relay(t)];
  const reservation = await connect({}, both.map(({ address }) => address)).reserve(key, 100, "365d", { cost: 40 });
  both.find(({ sent }) => sent.length > 0).faults.push(...Array(100).fill("lose"));
  await reservation.settle({ cost: 15 });
  await eventually(async () => (await remaining(key)) === 85);
});

function resolveTo(t, hosts) {
  return t.mock.method(dns.promises, "lookup", async () => hosts.map((address) => ({ address })));
}

test("a name with several addresses", async (t) => {
  // The certificate has the name localhost, but none of these addresses. The last one is dead.
  const hosts = ["127.0.42.2", "127.0.42.3", "127.0.42.4"];
  const reached = new Set();
  const serve = (client) => {
    reached.add(client.localAddress);
    client.pipe(net.connect(RLSERVER_TLS.split(":")[1], "127.0.0.1").on("error", () => {}).unref()).pipe(client);
  };
  const port = await listen(t, hosts[1], await listen(t, hosts[0], 0, serve), serve);
  resolveTo(t, hosts);
  const [ca, cert, key] = [TLS_CA, TLS_CERT, TLS_KEY].map((path) => readFileSync(path));
  assert.equal(await chargeMany(connect({ tls: { ca, cert, key } }, `localhost:${port}`), randomUUID()), 0);
  assert.equal(reached.size, 2);
});

/** Blocks every thread of libuv's pool until the test ends. */
function fillThreadPool(t) {
  const threads = Number(process.env.UV_THREADPOOL_SIZE ?? 4);
  const path = `${tmpdir()}/${randomUUID()}`;
  execFileSync("mkfifo", [path]);
  const pipe = openSync(path, "r+");
  rmSync(path);
  const reads = Array.from({ length: threads }, () => promisify(read)(pipe, Buffer.alloc(1), 0, 1, null));
  t.after(async () => {
    writeSync(pipe, Buffer.alloc(threads));
    await Promise.all(reads);
    closeSync(pipe);
  });
}

const named = (address, name = "localhost") => address.replace(/.*:/, `${name}:`);

for (const hosts of [["127.0.0.1"], ["127.0.0.1", "127.0.42.2"]]) {
  test(`a lost connection is reopened while the thread pool is full: ${hosts}`, async (t) => {
    const key = randomUUID();
    const lookup = resolveTo(t, hosts);
    const byName = connect({}, named((await relay(t, undefined, "lose")).address));
    assert.equal((await byName.allow(key, 1, "365d")).fallback, false);
    lookup.mock.restore();
    fillThreadPool(t);
    assert.ok((await byName.allow(key, 1, "365d")).fallback);
    assert.equal((await byName.allow(key, 1, "365d")).allowed, false);
  });
}

test("the first connection is opened while the thread pool is full", async (t) => {
  const byName = connect({}, named(RLSERVER));
  fillThreadPool(t);
  assert.ifError((await byName.check("k")).error);
});

test("TLS verifies the name, not its address", async (t) => {
  resolveTo(t, ["127.0.0.1"]);
  fillThreadPool(t);
  const [ca, cert, key] = [TLS_CA, TLS_CERT, TLS_KEY].map((path) => readFileSync(path));
  const check = (name) => connect({ tls: { ca, cert, key } }, named(RLSERVER_TLS, name)).check("k");
  assert.ifError((await check("localhost")).error);
  await assert.rejects(check("other.localhost"), { name: "AccessError", message: /other\.localhost.*altnames/ });
});

test("lookups do not pile up", async (t) => {
  const lookups = [dns, dns.promises].map((api) => t.mock.method(api, "lookup").mock);
  let now = performance.now();
  t.mock.method(performance, "now", () => (now += 60_000));
  fillThreadPool(t);
  const byName = connect({ timeoutMs: 10 }, named(RLSERVER));
  for (let i = 0; i < 3; i++) assert.match((await byName.check("k")).error.message, /localhost.*within 10 ms/);
  assert.equal(lookups[0].callCount() + lookups[1].callCount(), 1);
});

test("a call follows a name that appears or moves", async (t) => {
  const hosts = [];
  resolveTo(t, hosts);
  const byName = connect({}, named((await relay(t)).address));
  assert.match((await byName.check("k")).error.message, /localhost.*no address/);
  hosts[0] = "127.0.42.2";
  assert.match((await byName.check("k")).error.message, /localhost.*ECONNREFUSED/);
  hosts[0] = "127.0.0.1";
  assert.ifError((await byName.check("k")).error);
});

test("a CommonJS script ends without close", () => {
  const script = `new (require("rlserver").Limiter)("${RLSERVER}", { password: "app-password", timeoutMs: 9000 })
    .allow("${randomUUID()}", 3, "1h").then((decision) => console.log(decision.remaining))`;
  assert.equal(execFileSync(process.execPath, ["-e", script], { encoding: "utf8", timeout: 30_000 }), "2\n");
});

test("no decision waits behind a refund or a reset", async (t) => {
  for (const change of [(other) => other.refund("k", 1), (other) => other.reset("k")]) {
    const proxy = await relay(t, "mute");
    const other = connect({}, proxy.address);
    const failed = assert.rejects(change(other), UnavailableError);
    await once(proxy, "sent");
    assert.equal((await other.allow(randomUUID(), 1, "1h")).fallback, false);
    other.close();
    await failed;
  }
});

test("a refund skips a server that is down", async (t) => {
  const proxy = await relay(t);
  proxy.listener.close();
  const other = connect({}, [proxy.address, RLSERVER]);
  for (let i = 0; i < 10; i++) assert.equal(await other.refund(randomUUID(), 1), 0);
  other.close();
});
