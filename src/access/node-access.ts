/** Assembles the users, the authorizer and the authenticators of one node. */
import type { Directory } from "../coordination/directory.ts";
import type { Audit } from "./audit/audit-log.ts";
import { Authenticator, type AuthenticatorOptions } from "./authenticator.ts";
import { Authorizer } from "./authorizer.ts";
import { StoredUsers, type StoredUsersOptions } from "./stored-users.ts";
import { TokenSigner } from "./token-signer.ts";

export interface NodeAccessOptions extends Omit<StoredUsersOptions, "directory"> {
  /** Undefined on an acceptor, which stores no state. */
  readonly directory: Directory | undefined;
  readonly audit?: Audit | undefined;
}

export type EntranceSettings = Pick<AuthenticatorOptions, "guestAccess" | "adminToken">;

export class NodeAccess {
  readonly users: StoredUsers | undefined;
  readonly access: Authorizer;
  readonly #signer: TokenSigner;
  readonly #options: NodeAccessOptions;

  constructor(options: NodeAccessOptions) {
    const { directory, ports, clusterSecret, audit } = options;
    this.#options = options;
    this.#signer = new TokenSigner(ports.kernels, clusterSecret);
    this.users = directory && new StoredUsers({ directory, ports, clusterSecret });
    this.access = new Authorizer({ users: this.users, signer: this.#signer, clock: ports.clock, audit });
  }

  /** For the clients of one port. */
  authenticator(settings: EntranceSettings): Authenticator {
    const { access, users } = this;
    const { ports, audit } = this.#options;
    return new Authenticator({ ...settings, access, users, ports, signer: this.#signer, logins: audit?.logins });
  }

  close(): void {
    this.access.close();
    this.users?.close();
  }
}
