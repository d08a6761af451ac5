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

class TimeoutError extends Error {}

/** A connection that all calls share. It never reconnects, so it never sends a command twice. */
export class Connection {
  readonly #redis: Redis;
  readonly #ready: Promise<void>;
  readonly #timeout: Timeout;
  readonly #stall: Timeout;
  #failure?: Error; // ioredis itself tells calls only that the connection is closed

  constructor(settings: Settings, timeoutMs: number) {
    const bytesRead = () => (this.#redis.stream as Partial<TLSSocket> | undefined)?.bytesRead ?? 0;
    this.#timeout = new Timeout(timeoutMs, bytesRead);
    this.#stall = new Timeout(STALL_MS, bytesRead);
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

  async send(words: Command): Promise<unknown> {
    let reply: Promise<unknown> | undefined;
    try {
      if (this.#redis.status !== "ready") await this.#timeout.wait(this.#ready);
      reply = this.#write(words);
      return await this.#timeout.wait(reply);
    } catch (error) {
      if (error instanceof TimeoutError) {
        this.#stall.wait(Promise.allSettled([reply ?? this.#ready])).catch(() => this.close());
      }
      const cause = this.#explain(error as Error);
      throw reply ? cause : new UnsentError(cause);
    }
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

  #explain(error: Error): Error {
    return error.name === "ReplyError" ? error : (this.#failure ?? error);
  }
}

/**
 * Waits until the server has been silent for too long, so a call of a burst gets its turn. Time is counted in steps,
 * so that a busy event loop does not look like an outage. All waits share one timer.
 */
export class Timeout {
  readonly #waits = new Set<{ silentSteps: number; reject: (error: Error) => void }>();
  #timer?: NodeJS.Timeout;
  #heard = 0;

  constructor(
    private readonly silenceMs: number,
    private readonly bytesRead = () => 0,
  ) {}

  wait<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const wait = { silentSteps: this.#timer ? -1 : 0, reject }; // a step that has begun does not count
      this.#timer ??= setInterval(() => this.#step(), Math.ceil(this.silenceMs / TIMEOUT_STEPS));
      this.#timer.ref();
      this.#waits.add(wait);
      void promise.then(resolve, reject).then(() => {
        this.#waits.delete(wait);
        if (this.#waits.size === 0) this.#timer?.unref();
      });
    });
  }

  #step(): void {
    const silent = this.#heard === this.bytesRead();
    this.#heard = this.bytesRead();
    for (const wait of this.#waits) {
      wait.silentSteps = silent ? wait.silentSteps + 1 : 0;
      if (wait.silentSteps < TIMEOUT_STEPS) continue;
      this.#waits.delete(wait);
      wait.reject(new TimeoutError(`no reply within ${this.silenceMs} ms`));
    }
    if (this.#waits.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }
}
