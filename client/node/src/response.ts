// The headers and bodies of the Go middleware. client/testdata/responses.json holds them equal.
import type { VisitDecision } from "./commands.js";
import type { Decision } from "./results.js";

const MINUTE_MS = 60_000;
const RESET_ROUNDING_MS = 3; // more than the server adds to resetMs by rounding it up
const MAX_INTEGER = 999_999_999_999_999; // of a structured field (RFC 9651)

const PROBLEM_TYPES = "https://iana.org/assignments/http-problem-types";
const OVER_QUOTA = { type: `${PROBLEM_TYPES}#quota-exceeded`, title: "Too many requests" };
const BUSY = { type: `${PROBLEM_TYPES}#temporary-reduced-capacity`, title: "The service is busy" };

type Headers = Record<string, string>;

/** A refusal, or without a status the headers to add to the application's response. */
export interface Response {
  headers: Headers;
  status?: number;
  body?: Buffer;
}

export const BAD_REQUEST = problem({}, { title: "Bad Request", status: 400 });
export const LONG_PATH = problem({}, { title: "Request URI Too Long", status: 414 });

function problem(headers: Headers, fields: { status: number; [name: string]: unknown }): Response {
  return {
    headers: { ...headers, "content-type": "application/problem+json", "cache-control": "no-store" },
    status: fields.status,
    body: Buffer.from(JSON.stringify(fields) + "\n"),
  };
}

export function respond(decision: Decision, askedMs: number, arrivedMs: number): Response {
  const policy = decision.policy ?? "default";
  const headers = decision.perWindow ? limitHeaders(decision, policy, resetTime(decision, askedMs, arrivedMs)) : {};
  if (decision.allowed) return { headers };
  let detail = "This request is blocked.";
  if (decision.waitMs >= 0) {
    headers["retry-after"] = `${seconds(decision.waitMs)}`;
    detail = `Come back in ${inWords(seconds(decision.waitMs))}.`;
  } else if (decision.perWindow) {
    detail = "The cost of this request exceeds the capacity of the limit.";
  }
  return problem(headers, {
    ...(decision.busy ? BUSY : OVER_QUOTA),
    status: 429,
    detail,
    "violated-policies": [policy],
  });
}

/** Rounds a wait down to the largest unit of which it has at least two. */
function inWords(wait: number): string {
  for (const [unit, length] of Object.entries({ days: 86_400, hours: 3600, minutes: 60 })) {
    if (wait >= 2 * length) return `${Math.floor(wait / length)} ${unit}`;
  }
  return `${wait} s`;
}

function limitHeaders(decision: VisitDecision, policy: string, reset: number): Headers {
  const { remaining, perWindow, windowMs, algorithm } = decision;
  const name = JSON.stringify(policy.replace(/[^ -~]/gu, "_"));
  const lease = algorithm === "concurrency"; // its window is no time in which units return
  const window = lease || windowMs % 1000 ? "" : `;w=${windowMs / 1000}`;
  const effective = lease ? "" : `;w=${effectiveWindow(decision)}`;
  return {
    "x-ratelimit-limit": `${perWindow}`,
    "x-ratelimit-remaining": `${remaining}`,
    "x-ratelimit-reset": `${reset}`,
    "ratelimit-policy": `${name};q=${perWindow}${window}`,
    ratelimit: `${name};a=${remaining}${effective}`,
  };
}

/** Returns the seconds for which the remaining units must last. */
function effectiveWindow(decision: VisitDecision): number {
  const { allowed, remaining, waitMs, resetMs, perWindow, windowMs, algorithm, fallback } = decision;
  if (!allowed && waitMs >= 0) return seconds(waitMs);
  if (algorithm === "fixed-window" && resetMs && !fallback) return seconds(resetMs);
  // Callers divide the remaining units by this time, and must not get more than the policy's rate.
  const pacedMs = (remaining * windowMs) / perWindow;
  return Math.min(seconds(Math.max(pacedMs, resetMs)), MAX_INTEGER);
}

/** Returns when the bucket is full. If that can be a whole minute, it is the exact end of a fixed window. */
function resetTime({ resetMs, windowMs, fallback }: Decision, askedMs: number, arrivedMs: number): number {
  const latest = arrivedMs + resetMs;
  const minute = latest - (latest % MINUTE_MS);
  const reachable = askedMs + resetMs - RESET_ROUNDING_MS <= minute;
  return seconds(reachable && windowMs % MINUTE_MS === 0 && !fallback ? minute : latest);
}

function seconds(milliseconds: number): number {
  return Math.max(Math.ceil(milliseconds / 1000), 1);
}
