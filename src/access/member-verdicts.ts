/**
 * Authentication on an acceptor, which stores neither the users nor the token signing key. It asks the other members.
 *
 * acceptor-access/asks-members. An acceptor admits a token, a client certificate or a guest only if a member does. A
 *     verdict is reused for `FRESH_MS`, and while no member responds.
 *
 * Without any verdict a client is rejected. An operator reads the status of such an acceptor with its `admin.token`.
 */
import { BoundedMap } from "../base/bounded-map.ts";
import { BytesError, fromUtf8, utf8 } from "../base/bytes.ts";
import type { Clock } from "../ports/clock.ts";

/** Without either field: a client without credentials. */
export interface Claim {
  readonly token?: string | undefined;
  /** The common name of a verified certificate. */
  readonly user?: string | undefined;
}

/** Sends an encoded claim to a member with state. Undefined: none has responded. */
export type VerifyClaim = (claim: Uint8Array) => Promise<boolean | undefined>;

const FRESH_MS = 1_000;
const VERDICTS_MAX = 1_000;

export class MemberVerdicts {
  readonly #clock: Clock;
  readonly #ask: VerifyClaim;
  /** By `textOf`, the oldest first. */
  readonly #verdicts = new BoundedMap<{ readonly isValid: boolean; readonly atMs: number }>(VERDICTS_MAX);
  /** One request for each claim at a time, so that a late response cannot replace a newer verdict. */
  readonly #asking = new Map<string, Promise<void>>();

  constructor(clock: Clock, ask: VerifyClaim) {
    this.#clock = clock;
    this.#ask = ask;
  }

  /** The last verdict. False: there is none. */
  isValid(claim: Claim): boolean {
    return this.#verdicts.get(textOf(claim))?.isValid === true;
  }

  /** acceptor-access/asks-members. Undefined: the last verdict is fresh. */
  refresh(claim: Claim): Promise<void> | undefined {
    const text = textOf(claim);
    const known = this.#verdicts.get(text);
    if (known !== undefined && this.#clock.monotonicMs() - known.atMs < FRESH_MS) return undefined;
    return this.#asking.getOrInsertComputed(text, () =>
      this.#update(claim, text).finally(() => this.#asking.delete(text)),
    );
  }

  async #update(claim: Claim, text: string): Promise<void> {
    const askedMs = this.#clock.monotonicMs();
    const verdict = await this.#ask(utf8(text));
    const isValid = verdict ?? this.#verdicts.get(text)?.isValid;
    if (isValid === undefined) return;
    this.#verdicts.delete(text);
    // Any client can send invalid tokens, which must not displace other verdicts.
    if (!isValid && claim.token !== undefined) return;
    this.#verdicts.put(text, { isValid, atMs: verdict === undefined ? this.#clock.monotonicMs() : askedMs });
  }
}

const textOf = ({ token, user }: Claim): string =>
  token === undefined ? (user === undefined ? "g" : `u${user}`) : `t${token}`;

/** Throws `BytesError`. */
export function decodeClaim(bytes: Uint8Array): Claim {
  const text = fromUtf8(bytes);
  if (text.startsWith("t")) return { token: text.slice(1) };
  if (text.startsWith("u")) return { user: text.slice(1) };
  if (text === "g") return {};
  throw new BytesError("a claim of an unknown type");
}
