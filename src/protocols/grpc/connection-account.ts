/**
 * What one gRPC connection holds of the node's resources.
 *
 * grpc/one-account. A connection is charged to the user of its latest call with valid credentials, and to its address
 *     before there is one. That is decided when the call's headers arrive, before any of its messages is buffered.
 */
import type { Socket } from "node:net";
import { ByteBudget } from "../../base/byte-budget.ts";
import { type Account, addressAccount, Holding, isAddress } from "../../base/ledger.ts";
import { FIRST_STREAMS } from "../client-budget.ts";
import type { AccountFinder } from "../client-identity.ts";
import { type ConnectionSecurity, securityOf } from "../connection-security.ts";
import { clientOf, type RequestCredentials } from "../request-credentials.ts";
import type { CallEnvironment, ConnectionEnvironment } from "./call-environment.ts";

export interface ConnectionLimits {
  readonly findAccount: AccountFinder;
  readonly pendingBytesMax: number;
  readonly unreadBytesMax: number;
}

export class ConnectionAccount implements ConnectionEnvironment {
  readonly server: CallEnvironment;
  readonly security: ConnectionSecurity;
  readonly budget: ByteBudget;
  readonly unreadResponses: ByteBudget;
  account: Account;
  readonly #socket: Socket;
  readonly #findAccount: AccountFinder;
  readonly #streams: Holding;
  readonly #holdings: readonly Holding[];
  /** Those that `account` was found for. */
  #credentials: RequestCredentials | undefined;

  constructor(server: CallEnvironment, socket: Socket, limits: ConnectionLimits) {
    this.server = server;
    this.security = securityOf(socket);
    this.account = addressAccount(this.security.remoteAddress);
    this.#socket = socket;
    this.#findAccount = limits.findAccount;
    const pending = new Holding(server.budget.pending, this.account);
    const unread = new Holding(server.budget.unread, this.account);
    this.#streams = new Holding(server.budget.streams, this.account);
    this.#holdings = [pending, unread, this.#streams];
    this.budget = new ByteBudget(limits.pendingBytesMax, pending);
    this.unreadResponses = new ByteBudget(limits.unreadBytesMax, unread);
  }

  /** Charges a new stream, which `closeStream` releases in any case. Returns why it must be rejected. */
  openStream(credentials: RequestCredentials | undefined): string | undefined {
    const rejection = credentials === undefined ? undefined : this.#identify(credentials);
    const streams = this.#streams;
    if (streams.used >= FIRST_STREAMS && streams.tryAcquire(1)) return rejection;
    streams.charge(1);
    return streams.used > FIRST_STREAMS ? streams.resource.explain(this.account) : rejection;
  }

  closeStream(): void {
    this.#streams.release(1);
  }

  #identify(credentials: RequestCredentials): string | undefined {
    if (this.#credentials !== undefined && this.#credentials.token === credentials.token) return undefined;
    const { account, rejection } = this.#findAccount(clientOf(this.security, credentials), this.#socket);
    if (rejection !== undefined || isAddress(account)) return rejection;
    this.#credentials = credentials;
    this.account = account;
    for (const holding of this.#holdings) holding.moveTo(account);
    return undefined;
  }
}
