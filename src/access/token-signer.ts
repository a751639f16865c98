/**
 * Tokens: a principal with a signature that every node of the cluster can verify without a lookup.
 * Source  RFC 2104 (HMAC); RFC 6750, section 2.1 (the characters of a bearer token).
 *
 *     alt_BASE64URL( principal, HMAC-SHA-256(key, principal) )        the key is derived from the cluster secret
 *
 * token/signed. A token is decoded only after its signature was verified. It cannot be made without the cluster secret,
 *     which is in no backup or snapshot.
 */
import { fromBase64, toBase64 } from "../base/base64.ts";
import { ByteReader, BytesError, ByteWriter, concatBytes, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { Kernels } from "../ports/kernels.ts";
import { equalSecrets } from "./equal-secrets.ts";
import { readList, readPermissions, unlessEmpty, writePermissions } from "./permissions.ts";
import type { Credential, Principal } from "./principal.ts";

/** Lets secret scanners and people recognize a token. */
export const TOKEN_PREFIX = "alt_";
/** A token must fit into the headers of a request, which have 16 KiB. */
export const TOKEN_LENGTH_MAX = 8_192;
const SIGNATURE_BYTES = 32;
const VERSION = 1;

/** The position of a type is its tag: append only. */
const credentialTypes = ["none", "guest", "node", "password", "certificate", "access-key", "token"] as const;

export class TokenSigner {
  readonly #kernels: Kernels;
  readonly #clusterSecret: () => Uint8Array | undefined;
  #derived: Uint8Array | undefined;

  constructor(kernels: Kernels, clusterSecret: () => Uint8Array | undefined) {
    this.#kernels = kernels;
    this.#clusterSecret = clusterSecret;
  }

  /** Identifies the key. Undefined: this node does not have the cluster secret yet. */
  get id(): number | undefined {
    const digest = this.digest("id");
    return digest && new ByteReader(digest).u32();
  }

  /** 32 bytes that only the nodes of this cluster can compute from the text. Undefined: as for `id`. */
  digest(text: string): Uint8Array | undefined {
    const key = this.#key();
    return key && this.#kernels.hmacSha256(key, utf8(`\0${text}`)); // no encoded principal begins with a zero byte
  }

  /** The address is not part of a token. Fails with CONFLICT, REQUEST_TOO_LARGE. */
  sign(principal: Principal): string {
    const key = this.#key();
    if (key === undefined) {
      const reason = "this node does not have the cluster secret yet; retry when it has joined";
      throw new AlthingError("CONFLICT", `Cannot issue a token: ${reason}`);
    }
    const body = encodePrincipal({ ...principal, address: "" });
    const text = toBase64(concatBytes([body, this.#kernels.hmacSha256(key, body)]));
    const token = TOKEN_PREFIX + text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
    if (token.length <= TOKEN_LENGTH_MAX) return token;
    const reason = `it would exceed ${TOKEN_LENGTH_MAX} characters; restrict it to fewer or shorter resources`;
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot issue a token: ${reason}`);
  }

  /** Undefined: this cluster did not sign the token. The principal may have expired, or may have been revoked. */
  verify(token: string): Principal | undefined {
    const key = this.#key();
    if (key === undefined || !token.startsWith(TOKEN_PREFIX) || token.length > TOKEN_LENGTH_MAX) return undefined;
    const text = token.slice(TOKEN_PREFIX.length).replaceAll("-", "+").replaceAll("_", "/");
    try {
      const bytes = fromBase64(text.padEnd(Math.ceil(text.length / 4) * 4, "="));
      const body = bytes.subarray(0, Math.max(0, bytes.length - SIGNATURE_BYTES));
      const isSigned = equalSecrets(this.#kernels.hmacSha256(key, body), bytes.subarray(body.length));
      return isSigned ? decodePrincipal(body) : undefined; // token/signed
    } catch (error) {
      if (error instanceof BytesError) return undefined;
      throw error;
    }
  }

  /** A cluster gets its secret only once. */
  #key(): Uint8Array | undefined {
    const secret = this.#derived === undefined ? this.#clusterSecret() : undefined;
    if (secret !== undefined) this.#derived = this.#kernels.hmacSha256(secret, utf8("althing tokens"));
    return this.#derived;
  }
}

export function encodePrincipal(principal: Principal): Uint8Array {
  const { user, credential, address, expiresAtMs = 0, restrictions, audience = "" } = principal;
  const out = new ByteWriter().u8(VERSION).text(user).text(address).u53(Math.floor(expiresAtMs));
  out.u8(credentialTypes.indexOf(credential.type));
  if ("serial" in credential) out.u53(credential.serial);
  if ("id" in credential) out.text(credential.id);
  out.varint(restrictions.length);
  for (const permissions of restrictions) writePermissions(out, permissions);
  return out.text(audience).finish();
}

/** Throws `BytesError`. */
export function decodePrincipal(bytes: Uint8Array): Principal {
  const input = new ByteReader(bytes);
  if (input.u8() !== VERSION) throw new BytesError("a principal of another version");
  const [user, address, expiresAtMs] = [input.text(), input.text(), unlessEmpty(input.u53())];
  const credential = readCredential(input);
  const restrictions = readList(input, () => readPermissions(input));
  const audience = input.text();
  input.end();
  return { user, credential, address, expiresAtMs, restrictions, ...(audience === "" ? {} : { audience }) };
}

function readCredential(input: ByteReader): Credential {
  const type = credentialTypes[input.u8()];
  if (type === undefined) throw new BytesError("a credential of an unknown type");
  switch (type) {
    case "none":
    case "guest":
    case "node":
      return { type };
    case "password":
    case "certificate":
      return { type, serial: input.u53() };
    case "access-key":
    case "token":
      return { type, serial: input.u53(), id: input.text() };
  }
}
