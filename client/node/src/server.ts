import { type ConnectionOptions, createSecureContext } from "node:tls";
import { type Ask, type Command, command, flag, integer, readDecision, readUsage } from "./commands.js";
import { refuseUnknown, subject, text } from "./commands.js";
import { Connection, type Settings } from "./connection.js";
import { AccessError, type Decision, InvalidError, UnavailableError, type Usage } from "./results.js";

const CLOSED_WAIT_MS = 100;
const WARNING_PAUSE_MS = 10_000;
const OLDER_MS = 60_000; // how long newer options are left out after the server has refused one
const MAX_TIMER_MS = 2 ** 31 - 1;
// The first words of error replies.
const OUTAGE = /^(TRYAGAIN|CLUSTERDOWN|LOADING|outcome unknown|no room|max number of clients|internal error)/;
const REFUSAL = /^(NOAUTH|NOPERM|WRONGPASS)/;

export interface LimiterOptions {
  username?: string;
  password?: string;
  /** true, or the options of tls.connect, such as ca, cert and key. */
  tls?: boolean | ConnectionOptions;
  /** The default is 50. */
  timeoutMs?: number;
  /** Whether a request is allowed if the server does not answer in time. The default is true. */
  failOpen?: boolean;
  /** Gets each kind of failure at most once in 10 seconds. The default is console.warn. */
  warn?: (message: string) => void;
}

/** Calls the server, and tells an outage from a mistake. */
export class Server {
  readonly timeoutMs: number;
  closed = false;
  readonly #name: string;
  readonly #settings: Settings;
  readonly #failOpen: boolean;
  readonly #warn: (message: string) => void;
  readonly #quietUntil = new Map<string, number>();
  #olderUntil = 0;
  #connection?: Connection;

  constructor(address: string, options: LimiterOptions) {
    refuseUnknown(options, ["username", "password", "tls", "timeoutMs", "failOpen", "warn"]);
    const parts = /^(?:\[([^\]]+)\]|([^\s:/@]+)):(\d+)$/.exec(text("address", address));
    if (!parts) {
      const shown = address.replace(/.*@/, "...@"); // a URL may hold a password
      throw new InvalidError(`address must be host:port, such as 127.0.0.1:7379, got ${JSON.stringify(shown)}`);
    }
    this.#name = `rlserver at ${address}`;
    this.#settings = {
      host: parts[1] ?? parts[2],
      port: integer("the port", Number(parts[3]), 1, 65535),
      username: text("username", options.username ?? ""),
      password: text("password", options.password ?? ""),
      tls: tlsSettings(options.tls ?? false),
    };
    this.timeoutMs = integer("timeoutMs", options.timeoutMs ?? 50, 1, MAX_TIMER_MS);
    this.#failOpen = flag("failOpen", options.failOpen ?? true);
    this.#warn = options.warn ?? console.warn;
  }

  /** Executes the command at most once, with the options in `newer` if the server knows them. */
  async call(words: Command, newer: string[] = []): Promise<unknown> {
    if (newer.length > 0 && performance.now() >= this.#olderUntil) {
      try {
        return await this.call([...words, ...newer]);
      } catch (error) {
        if (!says(error, "unknown option")) throw error;
        this.#olderUntil = performance.now() + OLDER_MS;
        if (newer.includes("ALIAS")) this.warn("policies need the path's prefix until the server is 0.4.0", error);
      }
    }
    if (this.closed) throw new InvalidError("the limiter is closed");
    if (!this.#connection?.usable) this.#connection = new Connection(this.#settings);
    try {
      return await this.#connection.send(words, this.timeoutMs);
    } catch (error) {
      throw this.#classify(error as Error);
    }
  }

  async decide(ask: Ask, peek?: boolean): Promise<Decision> {
    const words = flag("peek", peek ?? false) ? command(ask, "PEEK") : command(ask);
    return this.call(words, ask.newer).then(readDecision, (error) => this.fallBack(error));
  }

  async usage(ask: Ask): Promise<Usage[]> {
    return readUsage(await this.call(["RL.USAGE", ...subject(ask)], ask.aliases));
  }

  close(): void {
    this.closed = true;
    this.#connection?.close();
  }

  /** Decides after an outage, and throws any other error. */
  fallBack(error: unknown): Decision {
    if (!(error instanceof UnavailableError)) throw error;
    const allowed = this.#failOpen;
    this.warn(allowed ? "failing open" : "failing closed", error);
    const unknown = { limit: 0, remaining: 0, resetMs: 0, policy: null, perWindow: 0, windowMs: 0 };
    return { allowed, ...unknown, waitMs: allowed ? 0 : CLOSED_WAIT_MS, fallback: true, error };
  }

  warn(what: string, cause: unknown): void {
    const now = performance.now();
    if (now < (this.#quietUntil.get(what) ?? 0)) return;
    this.#quietUntil.set(what, now + WARNING_PAUSE_MS);
    this.#warn(`${what}: ${(cause as Error).message}`);
  }

  // The result has no cause, because the errors of ioredis hold the command with its API key.
  #classify(error: NodeJS.ErrnoException): Error {
    const message = error.message.replace(/^ERR /, "") || String(error.code);
    if (error instanceof AccessError) return new AccessError(`TLS with ${this.#name} failed: ${message}`);
    if (REFUSAL.test(message)) return new AccessError(`${this.#name} refused the user or password: ${message}`);
    if (message.startsWith("MOVED")) {
      return new InvalidError(`${this.#name} runs with --redirect: connect to a gateway instead`);
    }
    if (error.name === "ReplyError" && !OUTAGE.test(message)) return new InvalidError(message);
    return new UnavailableError(`${this.#name} is unavailable: ${message}`);
  }
}

export function says(error: unknown, firstWords: string): boolean {
  return error instanceof InvalidError && error.message.startsWith(firstWords);
}

function tlsSettings(tls: boolean | ConnectionOptions): ConnectionOptions | undefined {
  if (typeof tls !== "object") return flag("tls", tls) ? {} : undefined;
  try {
    return { secureContext: createSecureContext(tls), ...tls }; // ioredis would report a bad key as an outage
  } catch (cause) {
    throw new InvalidError(`tls must hold certificates and keys as PEM text: ${String(cause)}`);
  }
}
