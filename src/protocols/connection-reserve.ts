/**
 * The last connections of `connectionsMax`. They let an administrator in while a client keeps all others busy.
 *
 * connection-reserve/per-network. A new connection has no user yet, so each network gets only a few places.
 * connection-reserve/not-evicted. While the other connections are at their limit, one in the reserve is not evicted.
 *     During its handshake it is the only idle one, so each new connection of the busy client would close it.
 */
import { networkOf } from "../base/ip-network.ts";

const RESERVED_SHARE = 0.02;
/** A browser opens six. */
const PER_NETWORK_MAX = 10;

export class ConnectionReserve<Connection extends { readonly remoteAddress?: string | undefined }> {
  readonly #size: number;
  readonly #othersMax: number;
  readonly #networks = new Map<Connection, string>();

  constructor(connectionsMax: number) {
    this.#size = Math.floor(connectionsMax * RESERVED_SHARE);
    this.#othersMax = connectionsMax - this.#size;
  }

  /** Whether the other connections are at their limit. `total` includes those in the reserve. */
  isNeeded(total: number): boolean {
    if (total < this.#othersMax) this.#networks.clear(); // otherwise sessions would fill it permanently
    return total - this.#networks.size >= this.#othersMax;
  }

  /** connection-reserve/per-network */
  admit(connection: Connection): boolean {
    if (this.#networks.size >= this.#size) return false;
    const network = networkOf(connection.remoteAddress ?? "");
    const own = [...this.#networks.values()].filter((other) => other === network).length;
    if (own >= Math.min(PER_NETWORK_MAX, this.#size / 2)) return false;
    this.#networks.set(connection, network);
    return true;
  }

  /** connection-reserve/not-evicted */
  has(connection: Connection): boolean {
    return this.#networks.has(connection);
  }

  release(connection: Connection): void {
    this.#networks.delete(connection);
  }
}
