import dns from "node:dns";
import { isIP } from "node:net";
import type { Address } from "./addresses.js";
import type { Command } from "./commands.js";
import { Connection, type Settings, Timeout, UnsentError } from "./connection.js";
import { UnavailableError } from "./results.js";

const PROBE_MS = 500; // between the probes of a server that has failed
const RANK_MS = 2000; // between the questions whether a server is the home
const LOOKUP_MS = 5000; // between the lookups of a name
const RETIRE_MS = 5000; // for the last calls to an address that a name no longer has
const CHANGES = new Set(["RL.REFUND", "RL.RESET"]); // their replies may wait for the servers' disks or for Raft
const CHANGE_TIMEOUT_MS = 5000;

/** One server, which may be a node or a gateway. */
export class Node {
  readonly address: string;
  failedAt = -Infinity; // while it answers
  nextProbe = 0;
  rank = Infinity; // 1 for the home, and 2 for the server to ask next
  readonly #settings: Settings;
  readonly #timeoutMs: number;
  #connection?: Connection;
  #changes?: Connection; // a server replies in order, so on one connection every decision would wait behind a change

  /** `host` names the server in errors. */
  constructor(host: string, settings: Settings, timeoutMs: number) {
    this.address = isIP(host) === 6 ? `[${host}]:${settings.port}` : `${host}:${settings.port}`;
    this.#settings = settings;
    this.#timeoutMs = timeoutMs;
  }

  send(words: Command): Promise<unknown> {
    if (CHANGES.has(words[0])) return this.#change(words);
    if (!this.#connection?.usable) this.#connection = new Connection(this.#settings, this.#timeoutMs);
    return this.#connection.send(words);
  }

  close(): void {
    this.#connection?.close();
    this.#changes?.close();
  }

  /** A PING comes first, so that only a server that answers gets the longer timeout. */
  async #change(words: Command): Promise<unknown> {
    await this.send(["PING"]).catch((error: Error) => {
      if (error.name !== "ReplyError") throw error instanceof UnsentError ? error : new UnsentError(error);
    });
    const timeoutMs = Math.max(this.#timeoutMs, CHANGE_TIMEOUT_MS);
    if (!this.#changes?.usable) this.#changes = new Connection(this.#settings, timeoutMs);
    return this.#changes.send(words);
  }
}

/**
 * One of the limiter's addresses. A name has a node for each of its last known IP addresses. No connection is opened
 * by name, because that lookup would wait in libuv's thread pool, which the application may have filled.
 */
interface Entry extends Address {
  nextLookup: number;
  lookup?: Promise<void>; // set while one runs, even after its timeout
  nodes: Map<string, Node>; // by IP address
}

/** Chooses the server for each call. Calls also start the probes and lookups, so that an idle limiter has no timer. */
export class Nodes {
  /** When a server last answered. */
  heardAt = -Infinity;
  readonly #entries: Entry[];
  readonly #retired = new Set<Node>();
  readonly #settings: Settings;
  readonly #timeoutMs: number;
  #nodes: Node[] = []; // of all entries
  #nextRanking = performance.now() + RANK_MS; // a short script needs none

  constructor(addresses: Address[], settings: Settings, timeoutMs: number) {
    this.#entries = addresses.map((address) => ({ ...address, nextLookup: Infinity, nodes: new Map() }));
    this.#settings = settings;
    this.#timeoutMs = timeoutMs;
    for (const entry of this.#entries) {
      if (isIP(entry.host)) this.#setHosts(entry, [entry.host]);
    }
    void this.lookUp(); // before the application can fill the thread pool
  }

  /**
   * Returns a server that answers: the home, or else one by the command's key. Without one, it returns that with the
   * oldest failure.
   */
  choose(words: Command, tried: Node[]): Node | undefined {
    const nodes = this.#nodes;
    this.#maintain(nodes);
    const first = hash(String(words[1])) % nodes.length;
    let best: Node | undefined;
    for (let i = 0; i < nodes.length; i++) {
      const node = nodes[(first + i) % nodes.length] as Node;
      if (!tried.includes(node) && (!best || isBetter(node, best))) best = node;
    }
    return best;
  }

  /** Looks up all names, for at most one timeout. It returns the first failure, if there is one. */
  async lookUp(): Promise<Error | undefined> {
    const names = this.#entries.filter(({ host }) => !isIP(host));
    const results = await Promise.allSettled(names.map((entry) => this.#lookUp(entry)));
    return results.find((result) => result.status === "rejected")?.reason as Error | undefined;
  }

  answered(node: Node): void {
    node.failedAt = -Infinity;
    this.heardAt = performance.now();
  }

  failed(node: Node): void {
    node.failedAt = performance.now();
  }

  close(): void {
    for (const node of [...this.#nodes, ...this.#retired]) node.close();
  }

  #maintain(nodes: Node[]): void {
    const now = performance.now();
    for (const entry of this.#entries) {
      if (now >= entry.nextLookup) this.#lookUp(entry).catch(() => {}); // keep the known addresses
    }
    if (nodes.length > 1 && now >= this.#nextRanking) {
      this.#nextRanking = now + Math.max(RANK_MS, this.#timeoutMs);
      for (const node of nodes) void this.#askRank(node);
    }
    for (const node of nodes) {
      if (nodes.length === 1 || node.failedAt === -Infinity || now < node.nextProbe) continue;
      node.nextProbe = now + Math.max(PROBE_MS, this.#timeoutMs);
      node.send(["PING"]).then(
        () => this.answered(node),
        () => this.failed(node),
      );
    }
  }

  async #askRank(node: Node): Promise<void> {
    const rank = node.failedAt === -Infinity && (await node.send(["RL.NODE.RANK"]).catch(() => 0));
    node.rank = Number(rank) || Infinity;
  }

  /** Joins the running lookup, or starts one. A result that comes after the timeout still serves later calls. */
  #lookUp(entry: Entry): Promise<void> {
    entry.nextLookup = performance.now() + LOOKUP_MS;
    if (entry.lookup) return entry.lookup;
    const done = this.#resolve(entry).finally(() => (entry.lookup = undefined));
    entry.lookup = new Timeout(this.#timeoutMs).wait(done).catch((error: Error) => {
      throw new UnavailableError(`rlserver at ${entry.host}:${entry.port} is unavailable: DNS: ${error.message}`);
    });
    return entry.lookup;
  }

  async #resolve(entry: Entry): Promise<void> {
    const found = await dns.promises.lookup(entry.host, { all: true });
    if (found.length === 0) throw new Error("the name has no address");
    this.#setHosts(entry, [...new Set(found.map(({ address }) => address))].sort());
  }

  #setHosts(entry: Entry, hosts: string[]): void {
    const { host: name, port, nodes: old } = entry;
    let { tls } = this.#settings;
    if (tls && !isIP(name)) tls = { ...tls, servername: tls.servername || name };
    const newNode = (host: string) =>
      new Node(hosts.length > 1 ? host : name, { ...this.#settings, host, port, tls }, this.#timeoutMs);
    entry.nodes = new Map(hosts.map((host) => [host, old.get(host) ?? newNode(host)]));
    this.#nodes = this.#entries.flatMap(({ nodes }) => [...nodes.values()]);
    for (const [host, node] of old) {
      if (!hosts.includes(host)) this.#retire(node);
    }
  }

  #retire(node: Node): void {
    this.#retired.add(node);
    setTimeout(() => {
      this.#retired.delete(node);
      node.close();
    }, RETIRE_MS).unref();
  }
}

function isBetter(node: Node, other: Node): boolean {
  return node.failedAt === other.failedAt ? node.rank < other.rank : node.failedAt < other.failedAt;
}

function hash(key: string): number {
  let sum = 0;
  for (let i = 0; i < key.length; i++) sum = (Math.imul(sum, 31) + key.charCodeAt(i)) >>> 0;
  return sum;
}
