import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import test from "node:test";
import { DeniedError, Limiter, UnavailableError } from "rlserver";
import { Server } from "rlserver/dist/server.js";

const connect = () => new Limiter(process.env.RLSERVER, { password: "app-password", timeoutMs: 10_000, warn() {} });
const limiter = connect();
const LEAKY = { algo: "leaky-bucket", burst: 5 };
const timeoutMs = 600_000;

/** Gives each of the next replies to the next hook. */
function afterReplies(t, ...hooks) {
  const { call } = Server.prototype;
  t.mock.method(Server.prototype, "call", async function (...args) {
    const reply = await call.apply(this, args);
    await hooks.shift()?.(reply);
    return reply;
  });
}

const lose = () => Promise.reject(new UnavailableError("lost"));

test("wait and pause", async () => {
  for (const options of [{ burst: 1 }, LEAKY]) {
    const [key, began] = [randomUUID(), performance.now()];
    const permits = await Promise.all([1, 2, 3, 4].map(() => limiter.wait(key, 50, "1s", options)));
    assert.ok(permits.every(({ allowed, waitMs }) => allowed && waitMs === 0));
    assert.ok(performance.now() - began >= 59);
    await assert.rejects(limiter.wait(key, 50, "1s", { ...options, cost: 6 }), /InvalidError: cost must be at most/);
    for (const duration of ["1h", "3600s", "0s", "-1s", "0.5s"]) {
      await limiter.pause(key, 50, "1s", duration, options);
      const anHour = ({ decision }) => decision.waitMs > 3_000_000 && decision.waitMs <= 3_600_020;
      await assert.rejects(limiter.wait(key, 50, "1s", { ...options, timeoutMs }), anHour);
    }
  }
});

test("a wait takes no place that comes too late", async () => {
  const key = randomUUID();
  await limiter.wait(key, 1, "1h", { ...LEAKY, timeoutMs: 0 });
  await assert.rejects(limiter.wait(key, 1, "1h", { ...LEAKY, timeoutMs }), DeniedError);
  assert.equal((await limiter.allow(key, 1, "1h", { ...LEAKY, cost: 0 })).remaining, 4);
});

for (const paused of [false, true]) {
  test(`a queued wait ${paused ? "obeys a pause" : "ignores a full queue"}`, async (t) => {
    const key = randomUUID();
    afterReplies(t, undefined, async (reply) => {
      reply[3] = 1;
      await limiter.allow(key, 1, "1h", { ...LEAKY, cost: 4 });
      if (paused) await limiter.pause(key, 1, "1h", "6h", LEAKY);
    });
    const waiting = limiter.wait(key, 1, "1h", { ...LEAKY, timeoutMs });
    await (paused ? assert.rejects(waiting, DeniedError) : waiting);
  });
}

test("a pause of zero is none", async () => {
  const key = randomUUID();
  for (const duration of ["0s", "0ms", "-1.5s"]) await limiter.pause(key, 1, "1h", duration);
  assert.equal((await limiter.allow(key, 1, "1h")).allowed, true);
});

test("a signal and close end a wait", async (t) => {
  const [key, own, stop] = [randomUUID(), connect(), new AbortController()];
  await own.pause(key, 1, "1s", "30d");
  const abort = () => setImmediate(() => stop.abort(new Error("shutting down")));
  afterReplies(t, abort, () => own.close());
  await assert.rejects(own.wait(key, 1, "1s", { signal: stop.signal }), /shutting down/);
  await assert.rejects(own.wait(key, 1, "1s"), /closed/);
});

test("only a wait's own failOpen applies", async (t) => {
  const key = randomUUID();
  afterReplies(t, lose, lose, lose, lose);
  await assert.rejects(limiter.pause(randomUUID(), 10, "1s", "1s"), UnavailableError);
  await assert.rejects(limiter.wait(key, 10, "1s", { timeoutMs: 0 }), /DeniedError: lost/);
  assert.equal((await limiter.wait(key, 10, "1s", { failOpen: true })).fallback, true);
  assert.equal((await limiter.wait(key, 10, "1s")).fallback, false);
});

test("refund and reset", async (t) => {
  const key = randomUUID();
  await limiter.allow(key, 10, "365d", { cost: 5 });
  afterReplies(t, lose);
  await assert.rejects(limiter.refund(key, 2), UnavailableError);
  assert.deepEqual([await limiter.refund(key, 10), await limiter.refund(key, 1)], [3, 0]);
  await limiter.pause(key, 1, "1s", "1h");
  assert.equal(await limiter.reset(key), 1);
  await limiter.check(key, { tier: "py", cost: 5 });
  assert.equal(await limiter.refund(key, 2, { policy: "py-requests", tier: "py" }), 2);
  assert.equal(await limiter.reset(key, { policy: "*" }), 0); // these policies are quotas
  assert.equal(await limiter.reset(key, { policy: "py-requests", tier: "py" }), 1);
});

test("a refund names its limit", async () => {
  const key = randomUUID();
  await limiter.allow(key, 5, "365d", { cost: 2 });
  await limiter.allow(key, 100, "30d", { cost: 50 });
  assert.equal(await limiter.refund(key, 10, { limit: 5, window: "365d" }), 2);
  assert.equal(await limiter.refund(key, 10), 10);
  await assert.rejects(limiter.refund(key, 1, { limit: 5 }), /InvalidError: window/);
});

test("mistakes name the argument", async () => {
  await assert.rejects(limiter.wait("k", 1, "1s", { timeoutMs: NaN }), /InvalidError: timeoutMs/);
  await assert.rejects(limiter.wait("k", 1, "1s", { signal: new AbortController() }), /InvalidError: signal/);
  await assert.rejects(limiter.pause("k", 1, "1s", null), /InvalidError: duration/);
  await assert.rejects(limiter.pause("k", 1, "1s", "1s", { cost: 1 }), /InvalidError: unknown option 'cost'/);
  await assert.rejects(limiter.refund("k", -1), /InvalidError: units/);
  await assert.rejects(limiter.reset("k", { tier: "py" }), /InvalidError: policy/);
});

test("a duration needs its unit", async () => {
  const key = randomUUID();
  for (const number of [60_000, 60, 0.5, 0, "60000", " 60 ", "6e4", 60n]) {
    const window = /InvalidError: window .*"60s"/;
    await assert.rejects(limiter.allow(key, 1, number), window);
    await assert.rejects(limiter.wait(key, 1, number), window);
    await assert.rejects(limiter.reserve(key, 1, number), window);
    await assert.rejects(limiter.pause(key, 1, number, "1s"), window);
    await assert.rejects(limiter.pause(key, 1, "1s", number), /InvalidError: duration .*"60s"/);
  }
  assert.equal((await limiter.allow(key, 1, "60s")).resetMs, 60_000);
});

test("small waits do not starve a large one", async () => {
  const key = randomUUID();
  let done = false;
  await limiter.wait(key, 1000, "1s", { cost: 1000 });
  const loops = [1, 2, 3].map(async () => {
    while (!done) await limiter.wait(key, 1000, "1s", { cost: 50 });
  });
  await limiter.wait(key, 1000, "1s", { cost: 600, timeoutMs: 15_000 }).finally(() => (done = true));
  await Promise.all(loops);
});

const waitFor = (key, tokens, options) => limiter.wait(key, { tier: "worker", costs: { tokens }, ...options });
const spent = async (key) => Object.fromEntries((await limiter.usage(key, { tier: "worker" })).map((u) => [u.policy, u.used]));

test("policies charge all or nothing", async (t) => {
  const [key, hourly, stop] = [randomUUID(), { endpoint: "/hourly" }, new AbortController()];
  await waitFor(key, 600);
  await assert.rejects(waitFor(key, 600, { timeoutMs }), /DeniedError.*worker-tokens/);
  await assert.rejects(waitFor(key, 1001, { cost: 3 }), /InvalidError.*1000, the capacity of the policy worker-tokens/);
  await assert.rejects(waitFor(key, 1, { address: "203.0.113.1" }), /DeniedError.*blocked/);
  await waitFor(key, 100, hourly);
  await assert.rejects(waitFor(key, 100, { ...hourly, timeoutMs }), DeniedError); // it takes no place in the leaky bucket
  assert.deepEqual(await spent(key), { "worker-requests": 2, "worker-tokens": 700 });
  afterReplies(t, () => setImmediate(() => stop.abort(new Error("during the delay"))));
  await assert.rejects(waitFor(key, 100, { ...hourly, signal: stop.signal }), /during the delay/);
});

for (const end of ["abort", "reset"]) {
  test(`a denied call holds up later ones until its ${end}`, async (t) => {
    const [key, stop] = [randomUUID(), new AbortController()];
    await waitFor(key, 600);
    const large = waitFor(key, 600, { signal: stop.signal }).catch((error) => error.name);
    await new Promise((denied) => afterReplies(t, () => setImmediate(denied)));
    await assert.rejects(waitFor(key, 1, { timeoutMs: 10 }), DeniedError);
    await assert.rejects(waitFor(key, 1001), /at most 1000/);
    await waitFor(randomUUID(), 1, { timeoutMs: 0 });
    const outage = t.mock.method(Server.prototype, "call", lose);
    assert.ok((await waitFor(key, 1, { failOpen: true })).fallback);
    outage.mock.restore();
    const small = waitFor(key, 1);
    assert.equal((await spent(key))["worker-tokens"], 600);
    if (end === "abort") stop.abort();
    else for (const policy of ["worker-requests", "worker-tokens"]) await limiter.reset(key, { policy });
    await Promise.all([small, large]);
    assert.deepEqual(await spent(key), { "worker-requests": 2, "worker-tokens": 601 });
  });
}
