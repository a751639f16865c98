/**
 * Incoming connections that have not finished their handshake. Any host can open a connection, so their number is
 * limited, and a flood from a few other networks does not lock a member out.
 *
 * handshake/evict-oldest-silent. A new connection is always accepted. If there are too many, an idle one is closed
 *     first, and the oldest. While most are idle, no other is closed. So a returning member gets past a thousand idle
 *     connections: its first TLS record follows within a round trip.
 * handshake/evict-largest-network. Only the networks with the most candidates lose one. Otherwise a host that sends
 *     one byte on each of its connections would make a member's new connection the only idle one.
 */
import { networkOf } from "../../base/ip-network.ts";

/** Enough for a large cluster whose nodes all start simultaneously, and cheap in memory. */
const CONNECTIONS_MAX = 64;

export class UnauthenticatedConnections<Connection extends { readonly remoteAddress?: string | undefined }> {
  /** With their networks, in arrival order. */
  readonly #idle = new Map<Connection, string>();
  readonly #active = new Map<Connection, string>();

  [Symbol.iterator](): Iterator<Connection> {
    return [...this.#idle.keys(), ...this.#active.keys()].values();
  }

  get size(): number {
    return this.#idle.size + this.#active.size;
  }

  /** Returns the connection to evict for the new one, if any. */
  add(connection: Connection): Connection | undefined {
    const evicted = this.size < CONNECTIONS_MAX ? undefined : this.#victim();
    if (evicted !== undefined) this.remove(evicted);
    this.#idle.set(connection, networkOf(connection.remoteAddress ?? ""));
    return evicted;
  }

  /** handshake/evict-largest-network */
  #victim(): Connection | undefined {
    const all = this.#idle.size > this.#active.size ? [...this.#idle] : [...this.#idle, ...this.#active];
    const counts = new Map<string, number>();
    for (const [, network] of all) counts.set(network, (counts.get(network) ?? 0) + 1);
    const most = Math.max(...counts.values());
    return all.find(([, network]) => counts.get(network) === most)?.[0];
  }

  /** The handshake has begun. */
  markActive(connection: Connection): void {
    const network = this.#idle.get(connection);
    this.#idle.delete(connection);
    if (network !== undefined) this.#active.set(connection, network);
  }

  /** Removes a connection that is authenticated or closed. */
  remove(connection: Connection): void {
    this.#idle.delete(connection);
    this.#active.delete(connection);
  }
}
