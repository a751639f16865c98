/**
 * Incoming connections that have not finished their handshake. Any host can open a connection, so their number is
 * limited, and a flood never locks a member out.
 *
 * handshake/evict-oldest-silent. A new connection is always accepted. If there are too many, the oldest idle one is
 *     closed; one that has sent something is closed only if all have. So a returning member gets past a thousand idle
 *     connections: its first TLS record follows within a round trip.
 */

/** Enough for a large cluster whose nodes all start simultaneously, and cheap in memory. */
const CONNECTIONS_MAX = 64;

export class UnauthenticatedConnections<Connection> {
  /** In arrival order. */
  readonly #idle = new Set<Connection>();
  readonly #active = new Set<Connection>();

  [Symbol.iterator](): Iterator<Connection> {
    return [...this.#idle, ...this.#active].values();
  }

  get size(): number {
    return this.#idle.size + this.#active.size;
  }

  /** Returns the connection to evict for the new one, if any. */
  add(connection: Connection): Connection | undefined {
    const [oldest] = this.#idle.size > 0 ? this.#idle : this.#active;
    const evicted = this.size < CONNECTIONS_MAX ? undefined : oldest;
    if (evicted !== undefined) this.remove(evicted);
    this.#idle.add(connection);
    return evicted;
  }

  /** The handshake has begun. */
  markActive(connection: Connection): void {
    if (this.#idle.delete(connection)) this.#active.add(connection);
  }

  /** Removes a connection that is authenticated or closed. */
  remove(connection: Connection): void {
    this.#idle.delete(connection);
    this.#active.delete(connection);
  }
}
