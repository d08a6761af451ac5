import dns from "node:dns";
import { isIP } from "node:net";
import { type Command, integer, text } from "./commands.js";
import { Connection, type Settings } from "./connection.js";
import { InvalidError } from "./results.js";

const PROBE_MS = 500; // between the probes of a server that has failed
const LOOKUP_MS = 5000; // between the lookups of a name

/** One server, which may be a node or a gateway. */
export class Node {
  readonly address: string;
  failedAt = -Infinity; // while it answers
  nextProbe = 0;
  readonly #settings: Settings;
  #connection?: Connection;

  constructor(settings: Settings & { host: string }) {
    const { host, port } = settings;
    this.address = isIP(host) === 6 ? `[${host}]:${port}` : `${host}:${port}`;
    this.#settings = settings;
  }

  send(words: Command, timeoutMs: number): Promise<unknown> {
    if (!this.#connection?.usable) this.#connection = new Connection(this.#settings);
    return this.#connection.send(words, timeoutMs);
  }

  close(): void {
    this.#connection?.close();
  }
}

/** One of the limiter's addresses. A name that has several addresses has a node for each. */
interface Entry {
  host: string;
  port: number;
  nextLookup: number;
  nodes: Map<string, Node>; // by host
  retired: Node[]; // closed at the next lookup, when their calls have ended
}

/** Chooses the server for each call. Calls also start the probes and lookups, so that an idle limiter has no timer. */
export class Nodes {
  /** When a server last answered. */
  heardAt = -Infinity;
  readonly #entries: Entry[];
  readonly #settings: Settings;
  readonly #timeoutMs: number;

  constructor(address: string | readonly string[], settings: Settings, timeoutMs: number) {
    const addresses: unknown[] = Array.isArray(address) ? address : [address];
    if (addresses.length === 0) throw new InvalidError("address must name a server, got an empty list");
    this.#entries = addresses.map(parse);
    this.#settings = settings;
    this.#timeoutMs = timeoutMs;
    for (const entry of this.#entries) this.#setHosts(entry, [entry.host]);
  }

  /** Returns a server that answers, by the command's key. Without one, it returns that with the oldest failure. */
  choose(words: Command, tried: Node[]): Node | undefined {
    const nodes = this.#entries.flatMap((entry) => [...entry.nodes.values()]);
    this.#maintain(nodes);
    const first = hash(String(words[1])) % nodes.length;
    let best: Node | undefined;
    for (const node of [...nodes.slice(first), ...nodes.slice(0, first)]) {
      if (!tried.includes(node) && (!best || node.failedAt < best.failedAt)) best = node;
    }
    return best;
  }

  answered(node: Node): void {
    node.failedAt = -Infinity;
    this.heardAt = performance.now();
  }

  failed(node: Node): void {
    node.failedAt = performance.now();
  }

  close(): void {
    for (const entry of this.#entries) {
      for (const node of [...entry.nodes.values(), ...entry.retired]) node.close();
    }
  }

  #maintain(nodes: Node[]): void {
    const now = performance.now();
    for (const entry of this.#entries) {
      if (now < entry.nextLookup) continue;
      entry.nextLookup = now + LOOKUP_MS;
      this.#lookUp(entry).catch(() => {}); // keep the known addresses
    }
    for (const node of nodes) {
      if (nodes.length === 1 || node.failedAt === -Infinity || now < node.nextProbe) continue;
      node.nextProbe = now + Math.max(PROBE_MS, this.#timeoutMs);
      node.send(["PING"], this.#timeoutMs).then(
        () => this.answered(node),
        () => this.failed(node),
      );
    }
  }

  async #lookUp(entry: Entry): Promise<void> {
    for (const node of entry.retired.splice(0)) node.close();
    const found = await dns.promises.lookup(entry.host, { all: true });
    const hosts = [...new Set(found.map(({ address }) => address))].sort();
    this.#setHosts(entry, hosts.length > 1 ? hosts : [entry.host]);
  }

  #setHosts(entry: Entry, hosts: string[]): void {
    const old = entry.nodes;
    entry.nodes = new Map(hosts.map((host) => [host, old.get(host) ?? this.#newNode(entry, host)]));
    for (const [host, node] of old) {
      if (!hosts.includes(host)) entry.retired.push(node);
    }
  }

  #newNode({ host: name, port }: Entry, host: string): Node {
    const { tls } = this.#settings;
    return new Node({ ...this.#settings, host, port, tls: tls && host !== name ? { servername: name, ...tls } : tls });
  }
}

function parse(given: unknown): Entry {
  const address = text("address", given);
  const parts = /^(?:\[([^\]]+)\]|([^\s:/@]+)):(\d+)$/.exec(address);
  const host = parts?.[1] ?? parts?.[2];
  if (!parts || !host) {
    const shown = JSON.stringify(address.replace(/.*@/, "...@")); // a URL may hold a password
    throw new InvalidError(`address must be host:port, such as 127.0.0.1:7379, or a list of these, got ${shown}`);
  }
  const port = integer("the port", Number(parts[3]), 1, 65535);
  return { host, port, nextLookup: isIP(host) ? Infinity : 0, nodes: new Map(), retired: [] };
}

function hash(key: string): number {
  let sum = 0;
  for (let i = 0; i < key.length; i++) sum = (Math.imul(sum, 31) + key.charCodeAt(i)) >>> 0;
  return sum;
}
