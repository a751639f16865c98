/** Assembles the users, the authorizer and the authenticators of one node. */
import type { Directory } from "../coordination/directory.ts";
import type { Audit } from "./audit/audit-log.ts";
import { Authenticator, type AuthenticatorOptions } from "./authenticator.ts";
import { Authorizer } from "./authorizer.ts";
import { decodeClaim, MemberVerdicts, type VerifyClaim } from "./member-verdicts.ts";
import { StoredUsers, type StoredUsersOptions } from "./stored-users.ts";
import { TokenSigner } from "./token-signer.ts";

export interface NodeAccessOptions extends Omit<StoredUsersOptions, "directory"> {
  /** Undefined on an acceptor, which stores no state. */
  readonly directory: Directory | undefined;
  /** Only on an acceptor. */
  readonly verifyClaim?: VerifyClaim | undefined;
  readonly audit?: Audit | undefined;
}

export type EntranceSettings = Pick<AuthenticatorOptions, "guestAccess" | "guestPassword" | "adminToken">;

export class NodeAccess {
  readonly users: StoredUsers | undefined;
  readonly access: Authorizer;
  readonly #signer: TokenSigner;
  readonly #verdicts: MemberVerdicts | undefined;
  readonly #options: NodeAccessOptions;

  constructor(options: NodeAccessOptions) {
    const { directory, ports, clusterSecret, audit, verifyClaim } = options;
    this.#options = options;
    this.#signer = new TokenSigner(options);
    const verdicts = (this.#verdicts = verifyClaim && new MemberVerdicts(ports.clock, verifyClaim));
    this.users = directory && new StoredUsers({ directory, ports, clusterSecret, features: options.features });
    this.access = new Authorizer({ users: this.users, signer: this.#signer, clock: ports.clock, audit, verdicts });
  }

  /** For the clients of one port. */
  authenticator(settings: EntranceSettings): Authenticator {
    const { access, users } = this;
    const { ports, audit } = this.#options;
    const parts = { access, users, ports, signer: this.#signer, verdicts: this.#verdicts, logins: audit?.logins };
    return new Authenticator({ ...settings, ...parts });
  }

  /** Responds to the `VerifyClaim` of an acceptor. Fails with `BytesError`, and as `Users.refresh` does. */
  async vouchesFor(claim: Uint8Array): Promise<boolean> {
    return await this.authenticator({ guestAccess: "none" }).vouchesFor(decodeClaim(claim));
  }

  close(): void {
    this.access.close();
    this.users?.close();
  }
}
