/**
 * Encrypts the secrets of access keys. The server needs the secret itself to verify a signature, so it cannot store a
 * hash.
 * Source  RFC 8439 (ChaCha20-Poly1305); the cluster secret: `group/peers/cluster-key.ts`.
 *
 * secret-box/needs-cluster-secret. A stored secret can be decrypted only with the cluster secret, which is in no log,
 *     snapshot or backup.
 * secret-box/bound-to-owner. A stored secret is valid only for the key and user that it was stored for. An attacker who
 *     can write records, but does not know the cluster secret, cannot assign one user's secret to another.
 */
import { concatBytes, fromUtf8, utf8 } from "../base/bytes.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Random } from "../ports/random.ts";

const NONCE_BYTES = 12;
const PURPOSE = utf8("althing access keys");

/** The access key and user that a secret is bound to. */
export interface SecretOwner {
  readonly id: string;
  readonly user: string;
}

export class SecretBox {
  readonly #kernels: Kernels;
  readonly #key: Uint8Array;

  constructor(kernels: Kernels, clusterSecret: Uint8Array) {
    this.#kernels = kernels;
    this.#key = kernels.hmacSha256(clusterSecret, PURPOSE);
  }

  seal(secret: string, owner: SecretOwner, random: Random): Uint8Array {
    return this.#seal(secret, owner, random.bytes(NONCE_BYTES));
  }

  /**
   * Encrypts a secret of the box `from` for this one, with the same nonce. That is safe, because each nonce is still
   * used for one secret per cluster secret. Undefined: `from` cannot open it.
   */
  reseal(sealed: Uint8Array, owner: SecretOwner, from: SecretBox): Uint8Array | undefined {
    const secret = from.open(sealed, owner);
    return secret === undefined ? undefined : this.#seal(secret, owner, sealed.subarray(0, NONCE_BYTES));
  }

  /** Undefined: the secret was encrypted with another cluster's secret or for another owner, or is corrupt. */
  open(sealed: Uint8Array, owner: SecretOwner): string | undefined {
    const nonce = sealed.subarray(0, NONCE_BYTES);
    if (nonce.length < NONCE_BYTES) return undefined;
    const cipher = { key: this.#key, nonce, context: contextOf(owner) };
    const plain = this.#kernels.decrypt(cipher, sealed.subarray(NONCE_BYTES));
    return plain === undefined ? undefined : fromUtf8(plain);
  }

  #seal(secret: string, owner: SecretOwner, nonce: Uint8Array): Uint8Array {
    return concatBytes([
      nonce,
      this.#kernels.encrypt({ key: this.#key, nonce, context: contextOf(owner) }, utf8(secret)),
    ]);
  }
}

/** secret-box/bound-to-owner. Neither name contains a line break. */
const contextOf = ({ id, user }: SecretOwner): Uint8Array => utf8(`${id}\n${user}`);
