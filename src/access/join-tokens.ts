/**
 * The cluster's side of join tokens (design/security.md#certificates). An administrator deposits the certificate and
 * key of a new node, encrypted with a key from the token, and the new node claims them. Nodes see neither the token nor
 * the CA's key.
 *
 * join/one-time. A deposit is returned at most once, even if several nodes are asked concurrently, and only before it
 *     expires or its member is removed.
 * join/ends-with-creator. A user's token is valid only while that user may add members.
 * join/useless-afterwards. A used token and a copy of the log or a backup do not yield the node's key, because the
 *     deposit is also encrypted with the cluster secret.
 */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import type { Directory } from "../coordination/directory.ts";
import type { Ports } from "../ports/ports.ts";
import { SecretBox } from "./secret-box.ts";

const PREFIX = "join-token/";
/** With the hash of a token: its creator, if that is a user. A separate entry, which release 0.1.0 ignores. */
const CREATOR_PREFIX = "join-creator/";
const OWNER = "(join)";

export interface JoinTokensOptions {
  readonly directory: Directory;
  readonly ports: Pick<Ports, "clock" | "kernels" | "random">;
  /** Undefined: this node has not received the secret yet. */
  readonly clusterSecret: () => Uint8Array | undefined;
  readonly isMember: (node: number) => boolean;
  /** `creator`: as given to `deposit`. */
  readonly mayAddMembers: (creator: string) => boolean;
}

export interface Deposit {
  /** The id of the member that the token is for. */
  readonly node: number;
  readonly content: string;
}

/** Seven days. */
export const JOIN_TOKEN_MS_MAX: number = 7 * 24 * 60 * 60 * 1_000;

export class JoinTokens {
  readonly #options: JoinTokensOptions;

  constructor(options: JoinTokensOptions) {
    this.#options = options;
  }

  /**
   * Stores a deposit that `claim` will return, and revokes earlier tokens of that member. Returns the expiry in
   * milliseconds since 1970. Fails with ALREADY_EXISTS, CONFLICT, and as `Directory.update` does.
   */
  async deposit(claim: string, { node, content }: Deposit, ttlMs: number, creator?: string): Promise<number> {
    const { directory, ports } = this.#options;
    await directory.refresh();
    const name = this.#nameOf(claim);
    const nowMs = ports.clock.wallMs();
    const expiresAtMs = Math.floor(nowMs + ttlMs);
    const sealed = this.#box().seal(content, { id: name, user: OWNER }, ports.random); // join/useless-afterwards
    const obsolete = directory.list(PREFIX).filter((entry) => {
      const other = storedToken.decode(entry.bytes);
      return entry.name !== name && (other.node === node || other.expiresAtMs <= nowMs);
    });
    const kept = new Set(directory.list(PREFIX).map((entry) => creatorEntryOf(entry.name)));
    for (const entry of obsolete) kept.delete(creatorEntryOf(entry.name));
    const orphans = directory.list(CREATOR_PREFIX).filter((entry) => !kept.has(entry.name));
    const changes = [
      ...[...obsolete, ...orphans].map((entry) => ({ name: entry.name, bytes: undefined })),
      { name, bytes: storedToken.encode({ node, expiresAtMs, sealed }) },
      ...(creator === undefined ? [] : [{ name: creatorEntryOf(name), bytes: utf8(creator) }]),
    ];
    if (await directory.update({ expect: [{ name, version: 0 }], changes })) return expiresAtMs;
    throw new AlthingError("ALREADY_EXISTS", "Cannot store the join token: it exists already");
  }

  /** join/one-time. Fails with ACCESS_DENIED, CONFLICT, and as `Directory.update` does. */
  async claim(claim: string): Promise<Deposit> {
    const { directory, ports } = this.#options;
    await directory.refresh();
    const name = this.#nameOf(claim);
    const entry = directory.get(name);
    if (entry === undefined) throw denied("it is unknown to this cluster, has expired or was replaced", "ID");
    const { node, expiresAtMs, sealed } = storedToken.decode(entry.bytes);
    const used = denied("it was already used", String(node));
    if (sealed.length === 0) throw used;
    if (expiresAtMs <= ports.clock.wallMs()) throw denied("it has expired", String(node));
    // A node that does not know of the removal yet would accept the certificate.
    if (!this.#options.isMember(node)) throw denied("its member was removed", "ID");
    const creator = directory.get(creatorEntryOf(name)); // join/ends-with-creator
    if (creator !== undefined && !this.#options.mayAddMembers(fromUtf8(creator.bytes)))
      throw denied("the user who created it may no longer add members", String(node));
    const content = this.#box().open(sealed, { id: name, user: OWNER });
    if (content === undefined) throw denied("it belongs to an earlier cluster", String(node));
    const changes = [{ name, bytes: storedToken.encode({ node, expiresAtMs, sealed: new Uint8Array(0) }) }];
    if (!(await directory.update({ expect: [{ name, version: entry.version }], changes }))) throw used;
    return { node, content };
  }

  /** A hash, so that a copy of the directory does not reveal what to claim. */
  #nameOf(claim: string): string {
    const hash = this.#options.ports.kernels.sha256();
    hash.update(utf8(claim));
    return PREFIX + hash.digest().toHex();
  }

  #box(): SecretBox {
    const secret = this.#options.clusterSecret();
    if (secret !== undefined) return new SecretBox(this.#options.ports.kernels, secret);
    throw new AlthingError("CONFLICT", "Cannot use a join token: this node has not joined its cluster yet");
  }
}

const creatorEntryOf = (tokenEntry: string): string => CREATOR_PREFIX + tokenEntry.slice(PREFIX.length);

interface Stored {
  readonly node: number;
  readonly expiresAtMs: number;
  /** Empty: the token was used. */
  readonly sealed: Uint8Array;
}

const storedToken = c.struct<Stored>({ node: c.u53, expiresAtMs: c.u53, sealed: c.rest });

function denied(reason: string, id: string): AlthingError {
  const next = `an administrator creates a new one with \`althing member token ${id}\``;
  return new AlthingError("ACCESS_DENIED", `Cannot use the join token: ${reason}; ${next}`);
}
