/**
 * Tokens: a principal with a signature that every node of the cluster can verify without a lookup.
 * Source  RFC 2104 (HMAC); RFC 6750, section 2.1 (the characters of a bearer token).
 *
 *     alt_BASE64URL( the key's version, principal, HMAC-SHA-256(key, both) )
 *
 * The key is derived from the cluster secret and a random salt in the directory, which a rotation replaces
 * (design/security.md#removed-nodes).
 *
 * token/signed. A token's principal is used only after its signature was verified. Signing requires the
 *     cluster secret, which is in no backup or snapshot.
 * token/current-key. Once a node has applied a rotation, it accepts no token of an earlier key, and ends the sessions
 *     that such tokens have opened. The new key cannot be computed from an older copy of a data directory.
 * branch-access/own-keys. A branch signs with a key of its own, which is derived from the cluster's and from the
 *     branch's generation. So nothing that it issues is valid in `main`, another branch, or a later one of its name.
 */
import { fromBase64 } from "../base/base64.ts";
import { ByteReader, BytesError, ByteWriter, concatBytes, utf8 } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import type { Directory, DirectoryEntry, DirectoryUpdate } from "../coordination/directory.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Random } from "../ports/random.ts";
import { type BranchIdentity, inBranch, withoutBranch } from "./branch-name.ts";
import { equalSecrets } from "./equal-secrets.ts";
import { permissionList } from "./permissions.ts";
import { branchOwner, type Principal } from "./principal.ts";

/** Lets secret scanners and people recognize a token. */
export const TOKEN_PREFIX = "alt_";
/** A token must fit into the headers of a request, which have 16 KiB. */
const TOKEN_LENGTH_MAX = 8_192;
const SIGNATURE_BYTES = 32;
const KEY_BYTES = 32;
const VERSION = 1;
const SALT_ROW = "token-key";
/** Versions of keys: that of one process, and the cluster's before the first rotation. */
const LOCAL_KEY = 0;
const FIRST_KEY = 1;

export interface TokenSignerOptions {
  readonly ports: { readonly kernels: Kernels; readonly random: Random };
  /** Undefined on an acceptor, which therefore has no key. */
  readonly directory: Directory | undefined;
  /** Undefined: this node has not received the secret yet. */
  readonly clusterSecret: () => Uint8Array | undefined;
  /** Default: `main`. */
  readonly branch?: BranchIdentity | undefined;
}

/** The parts of a token. None of them is verified. */
interface ParsedToken {
  readonly keyVersion: number;
  readonly signed: Uint8Array;
  readonly principal: Uint8Array;
  readonly signature: Uint8Array;
}

export class TokenSigner {
  readonly #options: TokenSignerOptions;
  readonly #kernels: Kernels;
  #salt: { readonly readAt: number; readonly entry: DirectoryEntry | undefined } = { readAt: -1, entry: undefined };
  #derived: { readonly version: number; readonly key: Uint8Array } | undefined;
  #localKey: Uint8Array | undefined;

  constructor(options: TokenSignerOptions) {
    this.#options = options;
    this.#kernels = options.ports.kernels;
  }

  /** branch-access/own-keys */
  inBranch(branch: BranchIdentity): TokenSigner {
    return new TokenSigner({ ...this.#options, branch });
  }

  /** Increases with each rotation that this node has applied. */
  get version(): number {
    return FIRST_KEY + (this.#saltEntry()?.version ?? 0);
  }

  /** Identifies the key. Undefined: this node does not have the cluster secret yet. */
  get id(): number | undefined {
    const key = this.#key();
    return key && new ByteReader(this.#kernels.hmacSha256(key, utf8("\0id"))).u32(); // this key signs no zero version
  }

  /** 32 bytes that only this cluster's nodes can compute. A rotation changes only a branch's. Undefined: see `id`. */
  digest(text: string): Uint8Array | undefined {
    const { branch, clusterSecret } = this.#options;
    const key = branch && this.#key();
    if (branch !== undefined) return key && this.#kernels.hmacSha256(key, utf8(`\0digest\0${text}`)); // see `id`
    const secret = clusterSecret();
    return secret && this.#kernels.hmacSha256(secret, utf8(`althing digest\0${text}`));
  }

  /** The address is not part of a token. `isLocal`: see `TokenOptions`. Fails with CONFLICT, REQUEST_TOO_LARGE. */
  sign(principal: Principal, isLocal = false): string {
    const key = isLocal ? (this.#localKey ??= this.#options.ports.random.bytes(KEY_BYTES)) : this.#key();
    if (key === undefined) {
      const reason = "this node does not have the cluster secret yet; retry when it has joined";
      throw new AlthingError("CONFLICT", `Cannot issue a token: ${reason}`);
    }
    const out = new ByteWriter().varint(isLocal ? LOCAL_KEY : this.version);
    const body = out.raw(encodePrincipal({ ...principal, address: "" })).finish();
    const text = concatBytes([body, this.#kernels.hmacSha256(key, body)]).toBase64();
    const safe = text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
    const token = inBranch(TOKEN_PREFIX + safe, this.#options.branch?.name);
    if (token.length <= TOKEN_LENGTH_MAX) return token;
    const reason = `it would exceed ${TOKEN_LENGTH_MAX} characters; restrict it to fewer or shorter resources`;
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot issue a token: ${reason}`);
  }

  /** Undefined: the current key did not sign the token. The principal may have expired, or may have been revoked. */
  verify(token: string): Principal | undefined {
    const parsed = this.#parse(token);
    if (parsed === undefined) return undefined;
    const isLocal = parsed.keyVersion === LOCAL_KEY;
    const key = isLocal ? this.#localKey : this.#key();
    if (key === undefined) return undefined;
    const isSigned = equalSecrets(this.#kernels.hmacSha256(key, parsed.signed), parsed.signature);
    const tokenKey = isLocal ? undefined : this.version; // token/current-key
    const decode = (): Principal => ({ ...decodePrincipal(parsed.principal), tokenKey });
    return isSigned ? unlessMalformed(decode) : undefined; // token/signed
  }

  /** Whether the token claims a key from a rotation that this node has not applied yet. */
  isAhead(token: string): boolean {
    return (this.#parse(token)?.keyVersion ?? 0) > this.version;
  }

  /** Whether the token claims to be this branch's own, under the current key. Only for the text of a rejection. */
  claimsBranch(token: string): boolean {
    const { branch } = this.#options;
    if (branch === undefined || this.#parse(token)?.keyVersion !== this.version) return false;
    return principalIn(withoutBranch(token))?.user === branchOwner(branch.name).user;
  }

  /** The update that replaces the key (token/current-key). */
  rotation(): DirectoryUpdate {
    return { expect: [], changes: [{ name: SALT_ROW, bytes: this.#options.ports.random.bytes(KEY_BYTES) }] };
  }

  #parse(token: string): ParsedToken | undefined {
    return parse(this.#options.branch === undefined ? token : withoutBranch(token));
  }

  #saltEntry(): DirectoryEntry | undefined {
    const { directory } = this.#options;
    if (directory !== undefined && this.#salt.readAt !== directory.version)
      this.#salt = { readAt: directory.version, entry: directory.get(SALT_ROW) };
    return this.#salt.entry;
  }

  #key(): Uint8Array | undefined {
    const { version } = this;
    if (this.#derived?.version === version) return this.#derived.key;
    const secret = this.#options.clusterSecret();
    if (secret === undefined || this.#options.directory === undefined) return undefined;
    const salt = this.#saltEntry()?.bytes ?? new Uint8Array(0);
    const { branch } = this.#options;
    const purpose = branch === undefined ? "althing tokens" : `althing branch\0${branch.name}\0${branch.generation}\0`;
    this.#derived = { version, key: this.#kernels.hmacSha256(secret, concatBytes([utf8(purpose), salt])) };
    return this.#derived.key;
  }
}

/** The principal of a token that another node has verified. Undefined: the token is malformed. */
export function principalIn(verified: string): Principal | undefined {
  const parsed = parse(verified);
  return parsed && unlessMalformed(() => decodePrincipal(parsed.principal));
}

function parse(token: string): ParsedToken | undefined {
  if (!token.startsWith(TOKEN_PREFIX) || token.length > TOKEN_LENGTH_MAX) return undefined;
  const text = token.slice(TOKEN_PREFIX.length).replaceAll("-", "+").replaceAll("_", "/");
  return unlessMalformed(() => {
    const bytes = fromBase64(text.padEnd(Math.ceil(text.length / 4) * 4, "="));
    const signed = bytes.subarray(0, Math.max(0, bytes.length - SIGNATURE_BYTES));
    const input = new ByteReader(signed);
    const [keyVersion, principal] = [input.varint(), input.raw(input.remaining)];
    return { keyVersion, signed, principal, signature: bytes.subarray(signed.length) };
  });
}

function unlessMalformed<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof BytesError) return undefined;
    throw error;
  }
}

const storedPrincipal = c.versioned(
  VERSION,
  c.struct<Principal>({
    user: c.text,
    address: c.text,
    expiresAtMs: c.nonZero(c.u53.map(Math.floor, Number)),
    credential: c.union({
      none: {},
      guest: {},
      node: {},
      password: { serial: c.u53 },
      certificate: { serial: c.u53 },
      "access-key": { serial: c.u53, id: c.text },
      token: { serial: c.u53, id: c.text },
    }),
    restrictions: c.list(permissionList),
    audience: c.nonEmptyText,
    ...c.unsent("tokenKey"),
  }),
);

export const encodePrincipal = (principal: Principal): Uint8Array => storedPrincipal.encode(principal);
/** Throws `BytesError`. */
export const decodePrincipal = (bytes: Uint8Array): Principal => storedPrincipal.decode(bytes);
