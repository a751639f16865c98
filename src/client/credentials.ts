/** How a client verifies the nodes and authenticates to them. `connection-settings.ts` resolves it. */
import { createHmac } from "node:crypto";
import { branchIn, branchSecretText, inBranch } from "../access/branch-name.ts";
import type { AccessKey } from "./request-signer.ts";

export interface Credentials {
  /** The CA certificates that verify the nodes, in PEM. Default: those of Node.js. */
  readonly ca?: string | undefined;
  /** A client certificate and its private key, in PEM. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** Sent with every request and SQL login. A function supplies a token that is renewed. */
  readonly token?: string | (() => string) | undefined;
  /** Signs every HTTP request, unless there is a token. */
  readonly accessKey?: AccessKey | undefined;
  /** The default login for SQL. `user` is the name in `cert`. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** Every request and login names this branch, with whichever credential it has, or with none. Default: `main`. */
  readonly branch?: string | undefined;
  /** If set, every request and login fails unless `branch` has this generation (branches/one-generation). */
  readonly generation?: string | undefined;
}

/** The options of `tls.connect`. */
export function tlsOptionsOf({ ca, cert, key }: Credentials = {}): { ca?: string; cert?: string; key?: string } {
  return { ...(ca === undefined ? {} : { ca }), ...(cert === undefined || key === undefined ? {} : { cert, key }) };
}

/** In a branch there always is one, so that no client reaches `main` as a guest or by its certificate. */
export function tokenOf({ token, branch }: Credentials = {}): string | undefined {
  const given = typeof token === "function" ? token() : token;
  return branch === undefined ? given : inBranch(given ?? "", branch);
}

/** The key that signs requests. Undefined: there is none, or a token takes precedence. */
export function signingKeyOf({ token, accessKey: key, branch }: Credentials = {}): AccessKey | undefined {
  if (token !== undefined) return undefined;
  if (key === undefined || branch === undefined || branchIn(key.id) !== undefined) return key;
  const secret = createHmac("sha256", key.secret).update(branchSecretText(branch)).digest("hex");
  return { id: inBranch(key.id, branch), secret };
}

/** The value of the `authorization` header. Undefined: there is no token. */
export function bearerOf(credentials?: Credentials): string | undefined {
  const token = tokenOf(credentials);
  return token === undefined ? undefined : `Bearer ${token}`;
}

/** By `Client.endpoints`. They are not a property of the client, because applications log such objects. */
export const credentialsByEndpoints: WeakMap<readonly string[], Credentials> = new WeakMap();

/** The files with which the application of an embedded node authenticates on that node's port. */
export interface OwnerFiles {
  readonly tokenFile: string;
  readonly caFile: string | undefined;
}

/** By `EmbeddedNode.endpoints`. Absent for a node in memory. */
export const ownerFilesByEndpoints: WeakMap<readonly string[], OwnerFiles> = new WeakMap();
