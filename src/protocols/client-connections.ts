/**
 * Charges each connection of the public port to an account (`base/ledger.ts`): to its address until it authenticates,
 * and then to the user of its latest request.
 *
 * connections/evict-idle. At a limit, the idle connections of users are closed first, the longest idle first, and only
 *     those of users who hold at least as many as the account that needs room. No user loses a call or a watch.
 * connections/evict-anonymous. If there is still no room for a new connection, the address with the most connections
 *     loses its oldest ones that have not authenticated, even if they are busy. A login takes a moment, so it succeeds
 *     beside a flood from any address, including its own.
 * connections/reserve. Users cannot take the last 2 % of the limit. They are for logins and for administrators.
 */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { Authorizer } from "../access/authorizer.ts";
import { accountOf, type Principal } from "../access/principal.ts";
import {
  type Account,
  addressAccount,
  Holding,
  isAddress,
  isWithinShare,
  type Ledger,
  type Resource,
} from "../base/ledger.ts";
import type { Observer } from "../ports/observer.ts";

export interface ClientConnectionsOptions {
  readonly ledger: Ledger;
  readonly connectionsMax: number;
  readonly observer: Observer;
  /** Closes a connection unless it is in use. */
  readonly closeIfIdle: (socket: Socket) => boolean;
}

interface Connection {
  readonly owner: ClientConnections;
  readonly socket: Socket;
  readonly holding: Holding;
  /** The received bytes at the last `#updateLruOrder`. */
  bytesRead: number;
}

const RESERVED_SHARE = 0.02;
/** Even under a low limit, a pool at one address can open 1,000 connections at once. */
const ANONYMOUS_MIN = 1_500;
/** While users hold less than this share of the limit, their idle connections do not give way to new ones. */
const CROWDED_SHARE = 0.75;
/** A search for connections to close may scan all of them, so it closes a batch: this share of the limit. */
const EVICTION_SHARE = 0.01;
/** The delay after a search that found no idle connection. */
const SEARCH_RETRY_MS = 100;

/** By the socket that the protocol's server gets, which may be TLS on top of the accepted one. */
const bySocket = new WeakMap<Duplex, Connection>();

/**
 * Charges a connection to the user who has authenticated on it. Returns why that user may have no further connection;
 * the caller then rejects the request and closes. A socket that no listener has accepted is not counted.
 */
export function chargeConnection(socket: Duplex, account: Account, isAdministrator = false): string | undefined {
  const connection = bySocket.get(socket);
  if (connection === undefined || connection.holding.account === account || isAddress(account)) return undefined;
  return connection.owner.move(connection, account, isAdministrator);
}

/** As `chargeConnection`. */
export function chargeConnectionTo(socket: Duplex, principal: Principal, access: Authorizer): string | undefined {
  if (bySocket.get(socket)?.holding.account === principal.user) return undefined;
  const isAdministrator = access.branch === undefined && access.isAdministrator(principal);
  return chargeConnection(socket, accountOf(principal), isAdministrator);
}

export class ClientConnections {
  readonly #options: ClientConnectionsOptions;
  readonly #resource: Resource;
  readonly #reserve: number;
  readonly #batch: number;
  /** The longest idle first. */
  readonly #authenticated = new Set<Connection>();
  /** The oldest first. */
  readonly #anonymous = new Set<Connection>();
  #accepted = 0;
  #searchAtMs = 0;

  constructor(options: ClientConnectionsOptions) {
    const { ledger, connectionsMax } = options;
    this.#options = options;
    this.#reserve = Math.floor(connectionsMax * RESERVED_SHARE);
    this.#batch = Math.max(1, Math.floor(connectionsMax * EVICTION_SHARE));
    this.#resource = ledger.resource({
      name: "connections",
      unit: "connections",
      max: connectionsMax - this.#reserve,
      setting: "limits.connectionsMax, without its reserve",
      next: "close some, or use a pool",
      anonymousMax: Math.max(connectionsMax / 4, ANONYMOUS_MIN),
    });
  }

  get size(): number {
    return this.#resource.used;
  }

  /** Counts a new connection until it closes. False: all connections are in use by users, and it is not counted. */
  admit(socket: Socket): boolean {
    const account = addressAccount(socket.remoteAddress);
    if (++this.#accepted % this.#batch === 0) this.#updateLruOrder();
    if (!this.#resource.fits(account) && !this.#makeRoom(account)) {
      this.#resource.rejections++;
      return false;
    }
    const connection = { owner: this, socket, holding: new Holding(this.#resource, account), bytesRead: 0 };
    connection.holding.charge(1);
    this.#anonymous.add(connection);
    bySocket.set(socket, connection);
    socket.once("close", () => this.#remove(connection));
    return true;
  }

  /** `secure` is the TLS socket on top of the admitted `tcp`. */
  alias(secure: Socket, tcp: Socket): void {
    const connection = bySocket.get(tcp);
    if (connection !== undefined) bySocket.set(secure, connection);
  }

  /** See `chargeConnection`. */
  move(connection: Connection, account: Account, isAdministrator: boolean): string | undefined {
    const { holding } = connection;
    if (holding.used === 0) return undefined; // it has closed
    this.#authenticated.delete(connection);
    if (!this.#fitsUser(account)) this.#evictIdle(account);
    if (!this.#fitsUser(account) && !(isAdministrator && this.#mayUseReserve(account))) {
      if (!this.#anonymous.has(connection)) this.#authenticated.add(connection);
      this.#resource.rejections++;
      return this.#resource.explain(account);
    }
    holding.moveTo(account);
    this.#anonymous.delete(connection);
    this.#authenticated.add(connection);
    return undefined;
  }

  /** Connections that have not authenticated do not count here, because they give way. */
  #fitsUser(account: Account): boolean {
    return isWithinShare(this.#resource.heldBy(account) + 1, this.#authenticated.size + 1, this.#resource.spec.max);
  }

  /** connections/reserve. An application may connect as an administrator too, so half of it stays for logins. */
  #mayUseReserve(account: Account): boolean {
    const limit = this.#resource.spec.max + this.#reserve / 2;
    return this.#authenticated.size < limit && this.#resource.heldBy(account) < this.#reserve;
  }

  #makeRoom(address: Account): boolean {
    const isCrowded = this.#authenticated.size >= this.#resource.spec.max * CROWDED_SHARE;
    if (isCrowded && this.#evictIdle(address)) return true;
    if (this.#anonymous.size < this.#reserve && this.size < this.#options.connectionsMax) return true;
    return this.#evictAnonymous();
  }

  #remove(connection: Connection): void {
    connection.holding.close();
    if (!this.#anonymous.delete(connection)) this.#authenticated.delete(connection);
  }

  /**
   * Moves connections that have sent data to the end of the eviction order. By age alone, a flood would first evict
   * long-lived clients that are merely between two calls. New connections trigger this scan, so it costs requests
   * nothing.
   */
  #updateLruOrder(): void {
    for (const connection of [...this.#authenticated]) {
      if (connection.socket.bytesRead === connection.bytesRead) continue;
      connection.bytesRead = connection.socket.bytesRead;
      this.#authenticated.delete(connection);
      this.#authenticated.add(connection);
    }
  }

  /** connections/evict-idle. False: none was idle. */
  #evictIdle(account: Account): boolean {
    const nowMs = performance.now();
    if (nowMs < this.#searchAtMs) return false;
    const { closeIfIdle, observer } = this.#options;
    const least = this.#resource.heldBy(account);
    let closed = 0;
    for (const connection of this.#authenticated) {
      if (closed === this.#batch) break;
      const { holding, socket } = connection;
      const isLarger = holding.account === account || this.#resource.heldBy(holding.account) >= least;
      if (!isLarger || !closeIfIdle(socket)) continue;
      this.#remove(connection); // immediately, because `close` fires in a later event-loop iteration
      closed++;
    }
    if (closed === 0) this.#searchAtMs = nowMs + SEARCH_RETRY_MS;
    else observer.observe({ type: "client-connections-idle", level: "info", closed });
    return closed > 0;
  }

  /** connections/evict-anonymous. False: there is none. */
  #evictAnonymous(): boolean {
    let [largest, most] = [addressAccount(undefined), 0];
    for (const [account, held] of this.#resource.holders)
      if (held > most && isAddress(account)) [largest, most] = [account, held];
    let left = Math.min(this.#batch, Math.ceil(most / 16));
    for (const connection of this.#anonymous) {
      if (left === 0) break;
      if (connection.holding.account !== largest) continue;
      connection.socket.destroy();
      this.#remove(connection);
      this.#resource.rejections++;
      left--;
    }
    if (most > 0) this.#options.observer.observe({ type: "client-connections-evicted", level: "warn", from: largest });
    return most > 0;
  }
}
