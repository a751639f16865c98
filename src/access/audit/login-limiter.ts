/**
 * The rate limit of failed logins on one node. It slows down guessing without giving attackers a way to lock out users.
 * Source  NIST SP 800-63B, section 5.2.2 (rate limiting); the generic cell rate algorithm of ITU-T I.371, which stores
 *         one time for each token bucket.
 *
 * | A failure counts for | Which blocks | Against |
 * |---|---|---|
 * | the name and the network | that name from that network | guessing one password |
 * | the network | names that have not logged in from it | trying one password for many names |
 * | the name | networks that have failed recently, and from which it has not logged in | guessing from many networks |
 *
 * login-limit/no-remote-lockout. Failures from other networks never block a client whose own network has no recent
 *     failure, or from whose network its name has logged in. With IPv6, a failure counts as recent for its whole /48:
 *     one site has more /64 networks than the tables have entries, and could guess without limit by rotating them.
 * login-limit/no-oracle. While an attempt is blocked, the response is the same for valid and invalid credentials, and
 *     for names that exist and that do not. Blocked attempts do not extend the block.
 * login-limit/unguessable-passes. Tokens and certificates are never blocked. Neither is a valid signature from a
 *     network that has used its access key before: key ids are public, and a signature can be attacked offline anyway.
 */
import { BoundedMap } from "../../base/bounded-map.ts";
import { networkOf } from "../../base/ip-network.ts";
import type { Clock } from "../../ports/clock.ts";
import type { LoginAttempt } from "./audit-log.ts";
import { truncated } from "./audit-record.ts";

export interface LoginLimits {
  /** Failures of one name from one network before the limit applies. Each of the other two buckets holds five times. */
  readonly failuresMax: number;
  /** The entries of each table. The oldest one is evicted. */
  readonly entriesMax: number;
}

/** The time after which one more failure is allowed. */
const PAIR_REFILL_MS = 10_000;
const NETWORK_REFILL_MS = 2_000;
const NAME_REFILL_MS = 10_000;
const SHARED_FACTOR = 5;
/** How long a failure makes its network subject to the limit of a name. */
const SUSPECT_MS = 15 * 60_000;

export class LoginLimiter {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #pairs: Buckets;
  readonly #networks: Buckets;
  readonly #names: Buckets;
  /** The time of each site's last failure. */
  readonly #failedAtMs: BoundedMap<number>;
  /** The pairs that have logged in. Only valid credentials add one, so failures cannot evict them. */
  readonly #known: BoundedMap<true>;

  constructor(clock: Pick<Clock, "monotonicMs">, { failuresMax, entriesMax }: LoginLimits) {
    this.#clock = clock;
    this.#pairs = new Buckets(failuresMax, PAIR_REFILL_MS, entriesMax);
    this.#networks = new Buckets(SHARED_FACTOR * failuresMax, NETWORK_REFILL_MS, entriesMax);
    this.#names = new Buckets(SHARED_FACTOR * failuresMax, NAME_REFILL_MS, entriesMax);
    this.#failedAtMs = new BoundedMap(entriesMax);
    this.#known = new BoundedMap(entriesMax);
  }

  /** The time until the attempt is allowed, or 0. `isValid`: undefined if the credentials are not verified yet. */
  waitMs(attempt: LoginAttempt, isValid: boolean | undefined): number {
    if (!isGuessable(attempt)) return 0; // login-limit/unguessable-passes
    const { network, site, name, pair } = keysOf(attempt);
    const isKnown = this.#known.has(pair);
    if (isKnown && attempt.method === "access-key" && isValid !== false) return 0;
    const nowMs = this.#clock.monotonicMs();
    const ofPair = this.#pairs.waitMs(pair, nowMs);
    if (isKnown) return ofPair; // login-limit/no-remote-lockout
    const isSuspect = nowMs - (this.#failedAtMs.get(site) ?? Number.NEGATIVE_INFINITY) < SUSPECT_MS;
    return Math.max(ofPair, this.#networks.waitMs(network, nowMs), isSuspect ? this.#names.waitMs(name, nowMs) : 0);
  }

  /** Does not refill any bucket: otherwise a busy application would grant unlimited guesses to its network. */
  succeeded(attempt: LoginAttempt): void {
    if (!isGuessable(attempt)) return;
    const { pair } = keysOf(attempt);
    if (!this.#known.has(pair)) this.#known.put(pair, true);
  }

  failed(attempt: LoginAttempt): void {
    if (!isGuessable(attempt)) return;
    const { network, site, name, pair } = keysOf(attempt);
    const nowMs = this.#clock.monotonicMs();
    this.#pairs.take(pair, nowMs);
    this.#networks.take(network, nowMs);
    this.#names.take(name, nowMs);
    this.#failedAtMs.put(site, nowMs);
  }
}

const isGuessable = ({ method }: LoginAttempt): boolean => method === "password" || method === "access-key";

type Keys = Readonly<Record<"network" | "site" | "name" | "pair", string>>;

/** Every signed request is a login, and most come from the same client as the previous one. */
let last: (Pick<LoginAttempt, "method" | "name" | "address"> & { readonly keys: Keys }) | undefined;

/** The protocol is in no key, because all protocols check the same password. */
function keysOf({ method, name = "", address }: LoginAttempt): Keys {
  if (last?.method === method && last.name === name && last.address === address) return last.keys;
  const network = networkOf(address);
  const qualified = `${method} ${truncated(name)}`;
  const keys = { network, site: networkOf(address, 48), name: qualified, pair: `${network} ${qualified}` };
  last = { method, name, address, keys };
  return keys;
}

/** Token buckets. Each stores the time at which it is full again. */
class Buckets {
  readonly #size: number;
  readonly #refillMs: number;
  readonly #fullAtMs: BoundedMap<number>;

  constructor(size: number, refillMs: number, entriesMax: number) {
    this.#size = size;
    this.#refillMs = refillMs;
    this.#fullAtMs = new BoundedMap(entriesMax);
  }

  waitMs(key: string, nowMs: number): number {
    return Math.max(0, (this.#fullAtMs.get(key) ?? nowMs) - nowMs - (this.#size - 1) * this.#refillMs);
  }

  /** An empty bucket has no debt, so a block ends one refill period after the last failure. */
  take(key: string, nowMs: number): void {
    const fullAtMs = Math.max(nowMs, this.#fullAtMs.get(key) ?? nowMs) + this.#refillMs;
    this.#fullAtMs.put(key, Math.min(fullAtMs, nowMs + this.#size * this.#refillMs));
  }
}
