/** Finds the account for a request of etcd's API, whose message arrives before its method authenticates the caller. */
import type { Duplex } from "node:stream";
import type { Authenticator, Client } from "../access/authenticator.ts";
import { accountOf } from "../access/principal.ts";
import { type Account, addressAccount } from "../base/ledger.ts";
import { chargeConnectionTo } from "./client-connections.ts";

export interface ClientAccount {
  readonly account: Account;
  /** Why the request must be rejected: its user has too many connections. */
  readonly rejection: string | undefined;
}

export type AccountFinder = (client: Client, socket: Duplex) => ClientAccount;

export const accountFinder =
  (authenticator: Authenticator): AccountFinder =>
  (client, socket) => {
    const principal = authenticator.peek(client);
    if (principal === undefined) return { account: addressAccount(client.address), rejection: undefined };
    return { account: accountOf(principal), rejection: chargeConnectionTo(socket, principal, authenticator.access) };
  };
