import { setImmediate } from "node:timers";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { Redis, type RedisOptions } from "ioredis";
import type { Command } from "./commands.js";
import { AccessError } from "./results.js";

const STALL_MS = 1000; // how long after the timeout a silent connection is replaced
const TIMEOUT_STEPS = 10;

export type Settings = Pick<RedisOptions, "host" | "port" | "username" | "password"> & { tls?: ConnectionOptions };

/** A command failed before it was sent, so another server may get it. */
export class UnsentError extends Error {
  constructor(readonly reason: Error) {
    super(reason.message);
  }
}

/** A connection that all calls share. It never reconnects, so it never sends a command twice. */
export class Connection {
  readonly #redis: Redis;
  readonly #ready: Promise<void>;
  #failure?: Error; // ioredis itself tells calls only that the connection is closed

  constructor(settings: Settings) {
    this.#redis = new Redis({
      ...settings,
      protocol: 3, // a missing password then fails the handshake; a long command would only close the connection
      maintNotifications: "disabled",
      lazyConnect: true,
      retryStrategy: null,
      enableOfflineQueue: false,
      enableReadyCheck: false,
      disableClientInfo: true,
      disconnectTimeout: 0,
    });
    this.#redis.on("error", (error: NodeJS.ErrnoException) => {
      const socket = this.#redis.stream as Partial<TLSSocket> | undefined;
      const refused = socket?.authorizationError ?? /^(ERR_SSL|EPROTO$)/.test(error.code ?? "");
      this.#failure ??= refused ? new AccessError(error.message) : error;
    });
    this.#redis.on("connect", () => this.#redis.stream.unref()); // only a call keeps the process alive
    this.#ready = this.#redis.connect();
  }

  get usable(): boolean {
    return !this.#failure && this.#redis.status !== "end";
  }

  async send(words: Command, timeoutMs: number): Promise<unknown> {
    let abandoned = false;
    let sent = false;
    const failure = (error: Error) => (sent ? error : new UnsentError(error));
    const reply = this.#ready.then(() => {
      sent = !abandoned;
      return sent ? this.#write(words) : null;
    });
    if (await this.#settles(reply, timeoutMs)) {
      return reply.catch((error: Error) => {
        throw failure(error.name === "ReplyError" ? error : (this.#failure ?? error));
      });
    }
    abandoned = true;
    void this.#settles(reply, STALL_MS).then((answered) => answered || this.close());
    throw failure(new Error(`no reply within ${timeoutMs} ms`));
  }

  close(): void {
    if (!this.usable) return;
    this.#failure = new Error("the connection is closed");
    this.#redis.disconnect();
  }

  /** The commands of one turn of the event loop share a system call. */
  #write(words: Command): Promise<unknown> {
    const { stream } = this.#redis;
    if (!stream.writableCorked) {
      stream.cork();
      setImmediate(() => stream.uncork());
    }
    return this.#redis.call(...words);
  }

  #settles(promise: Promise<unknown>, silenceMs: number): Promise<boolean> {
    return settles(promise, silenceMs, () => (this.#redis.stream as Partial<TLSSocket> | undefined)?.bytesRead ?? 0);
  }
}

/**
 * Waits until the server has been silent for too long, so a call of a burst gets its turn. Time is counted in steps,
 * so that a busy event loop does not look like an outage.
 */
export function settles(promise: Promise<unknown>, silenceMs: number, bytesRead = () => 0): Promise<boolean> {
  return new Promise((resolve) => {
    let heard = bytesRead();
    let silentSteps = 0;
    const step = () => {
      silentSteps = heard === bytesRead() ? silentSteps + 1 : 0;
      heard = bytesRead();
      if (silentSteps === TIMEOUT_STEPS) finish(false);
    };
    const timer = setInterval(step, Math.ceil(silenceMs / TIMEOUT_STEPS));
    const finish = (inTime: boolean) => {
      clearInterval(timer);
      resolve(inTime);
    };
    void Promise.allSettled([promise]).then(() => finish(true));
  });
}
