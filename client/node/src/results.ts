// What calls return and throw.

export interface Decision {
  allowed: boolean;
  /** The bucket's capacity. */
  limit: number;
  remaining: number;
  /** Until a retry can succeed, or -1 for never. If allowed, the delay of a leaky bucket. */
  waitMs: number;
  /** Until the bucket is full. */
  resetMs: number;
  policy: string | null;
  /** The policy's LIMIT. */
  perWindow: number;
  /** The policy's WINDOW. */
  windowMs: number;
  /** The bucket was unreachable, so failOpen or the policy's ONERROR decided. */
  fallback: boolean;
  /** Why failOpen decided. */
  error?: UnavailableError;
  /** Only in the middleware: a policy with FAIR has denied the request for now. */
  busy?: boolean;
}

/** How much of one policy's limit a client has used. */
export interface Usage {
  policy: string;
  /** Includes granted, but not overage. */
  limit: number;
  used: number;
  remaining: number;
  resetMs: number;
  granted: number;
  /** In Unix time. Only a fixed window has startMs, endMs, over and overage. */
  startMs?: number;
  endMs?: number;
  /** The used units that are not included. */
  over?: number;
  /** The policy's OVERAGE, or -1 for unlimited. */
  overage?: number;
  /** With `all`: what selects the bucket besides the client, such as model=small. */
  per?: string;
  /** Without `all`: the price that matches the request, if the policy counts prices. */
  price?: number;
}

export class LimiterError extends Error {
  override name = this.constructor.name;
}

/** An argument is wrong. The call had no effect. */
export class InvalidError extends LimiterError {}

/** The password, a permission, the TLS settings or the port is wrong. */
export class AccessError extends LimiterError {}

/** The server did not answer in time. It may still have charged the request. */
export class UnavailableError extends LimiterError {}

/** A reservation was denied, or a wait is blocked or would exceed its timeout. */
export class DeniedError extends LimiterError {
  constructor(readonly decision: Decision) {
    super(decision.error?.message ?? `over the limit of ${decision.policy ?? "the key"}`);
  }
}
