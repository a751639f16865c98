/**
 * Charges the resources of a node to the users who hold them, so that no user can take a resource from all others.
 * Source  Choudhury & Hahne 1998, "Dynamic queue length thresholds for shared-memory packet switches".
 * Leaves  the definition of each resource to the module that uses it, and time to `thread-time.ts`.
 *
 * ledger/leaves-room. A user may take more of a resource only if an eighth of what it then holds stays free. So a
 *     single application can use eight ninths of a node, and a user who holds little still gets what is left.
 * ledger/small-before-login. Clients that have not authenticated are charged by address. All addresses together get a
 *     quarter of a resource, and each leaves half as much of that free as it holds.
 * ledger/overdraft. Where an amount is known only once it is in use, an account can exceed its share by that amount.
 *     It must not stop others meanwhile, so users who hold little are admitted until twice the limit is in use.
 *
 * Example: of 1,000 transactions, A opens 889 and is rejected. B can then open 99, and C 11.
 */
import { assert } from "./assert.ts";
import { AlthingError } from "./errors.ts";
import { networkOf } from "./ip-network.ts";
import { type ThreadClock, ThreadTime } from "./thread-time.ts";

/** Who is charged: a user, or the address of a client that has not authenticated. */
export type Account = string & { readonly brand: "Account" };

/** No user's name starts with a parenthesis. */
const ADDRESS_PREFIX = "(address) ";
const USER_FACTOR = 8;
const ADDRESS_FACTOR = 2;
const ANONYMOUS_SHARE = 1 / 4;
/** ledger/overdraft */
const LITTLE_SHARE = 1 / 64;

export const userAccount = (user: string): Account => user as Account; // the brand's constructor

export const addressAccount = (address: string | undefined): Account =>
  userAccount(ADDRESS_PREFIX + networkOf(address ?? ""));

export const isAddress = (account: Account): boolean => account.startsWith(ADDRESS_PREFIX);

/**
 * ledger/leaves-room, for a user who would hold `held` of a total of `used`. It is a pure function, so it also serves
 * resources that are counted in replicated state.
 */
export function isWithinShare(held: number, used: number, max: number): boolean {
  return used + Math.floor(held / USER_FACTOR) <= max;
}

export interface ResourceSpec {
  /** Identifies the resource, also as a label of metrics: `open_transactions`. */
  readonly name: string;
  /** The unit in messages, in the plural: `open transactions`, `bytes of unread responses`. */
  readonly unit: string;
  /** The total of the node. */
  readonly max: number;
  /** The setting that `max` comes from: `limits.openTransactionsMax`. Absent: it is fixed. */
  readonly setting?: string;
  /** The next step for a client that is rejected. */
  readonly next: string;
  /** The total of all addresses (ledger/small-before-login). Default: a quarter of `max`. */
  readonly anonymousMax?: number;
}

/** What the metrics show of a resource. */
export interface Usage {
  readonly spec: Pick<ResourceSpec, "name" | "max">;
  readonly used: number;
  readonly holders: ReadonlyMap<Account, number>;
  readonly rejections: number;
}

interface Balance {
  readonly account: Account;
  readonly isAddress: boolean;
  held: number;
}

export class Resource implements Usage {
  readonly spec: ResourceSpec;
  /** The number of charges that did not fit. */
  rejections = 0;
  readonly #anonymousMax: number;
  /** Has no entry for an account that holds nothing, except for `#recent`. */
  readonly #balances = new Map<Account, Balance>();
  /** Consecutive charges are mostly for one account, and then need no look-up. */
  #recent: Balance | undefined;
  #used = 0;
  #anonymous = 0;

  constructor(spec: ResourceSpec) {
    this.spec = spec;
    this.#anonymousMax = spec.anonymousMax ?? Math.ceil(spec.max * ANONYMOUS_SHARE);
  }

  get used(): number {
    return this.#used;
  }

  get holders(): ReadonlyMap<Account, number> {
    const balances = [...this.#balances.values()].filter(({ held }) => held > 0);
    return new Map(balances.map(({ account, held }) => [account, held]));
  }

  heldBy(account: Account): number {
    return (this.#recent?.account === account ? this.#recent : this.#balances.get(account))?.held ?? 0;
  }

  /** Whether `amount` more is within the account's share. Changes nothing. */
  fits(account: Account, amount = 1): boolean {
    const balance = this.#balanceOf(account);
    const held = balance.held + amount;
    if (!isWithinShare(held, this.#used + amount, this.spec.max)) return false;
    return !balance.isAddress || this.#anonymous + amount + Math.floor(held / ADDRESS_FACTOR) <= this.#anonymousMax;
  }

  /** Whether the account must not begin anything that is charged afterwards (ledger/overdraft). */
  isExhausted(account: Account): boolean {
    if (this.fits(account)) return false;
    const { max } = this.spec;
    return isAddress(account) || this.heldBy(account) >= max * LITTLE_SHARE || this.#used >= 2 * max;
  }

  /** The opposite of `isExhausted`, for a caller that rejects the request otherwise. */
  admits(account: Account): boolean {
    const isExhausted = this.isExhausted(account);
    if (isExhausted) this.rejections++;
    return !isExhausted;
  }

  /** False: the amount does not fit, and nothing was charged. */
  tryAcquire(account: Account, amount = 1): boolean {
    const fits = this.fits(account, amount);
    if (fits) this.charge(account, amount);
    else this.rejections++;
    return fits;
  }

  /** `operation` completes "Cannot …". Fails with GROUP_OVERLOADED. */
  acquire(account: Account, amount: number, operation: string): void {
    if (!this.tryAcquire(account, amount)) throw this.rejection(account, operation);
  }

  /** Charges what is already in use, even above the share. The account's next requests are then rejected. */
  charge(account: Account, amount: number): void {
    const balance = this.#balanceOf(account);
    assert(balance.held + amount >= 0, "an account releases at most what it holds", this.spec);
    balance.held += amount;
    this.#used += amount;
    if (balance.isAddress) this.#anonymous += amount;
  }

  release(account: Account, amount = 1): void {
    this.charge(account, -amount);
  }

  /** Why the account is rejected, with the next step. For protocols with errors of their own. */
  explain(account: Account): string {
    const { unit, max, setting, next } = this.spec;
    const who = isAddress(account) ? "this address, without credentials," : `user ${account}`;
    const limit = `the node's limit of ${max}${setting === undefined ? "" : ` (${setting})`}`;
    return `${who} holds ${this.heldBy(account)} ${unit}, and more would exceed its share of ${limit}; ${next}`;
  }

  rejection(account: Account, operation: string): AlthingError {
    const details = { resource: this.spec.name, setting: this.spec.setting };
    return new AlthingError("GROUP_OVERLOADED", `Cannot ${operation}: ${this.explain(account)}`, { details });
  }

  #balanceOf(account: Account): Balance {
    const recent = this.#recent;
    if (recent?.account === account) return recent;
    if (recent?.held === 0) this.#balances.delete(recent.account);
    let balance = this.#balances.get(account);
    if (balance === undefined) {
      balance = { account, isAddress: isAddress(account), held: 0 };
      this.#balances.set(account, balance);
    }
    this.#recent = balance;
    return balance;
  }
}

/** What one request, connection or session holds of a resource. Its owner need not count, and closes it at the end. */
export class Holding {
  readonly resource: Resource;
  #account: Account;
  #used = 0;

  constructor(resource: Resource, account: Account) {
    this.resource = resource;
    this.#account = account;
  }

  get account(): Account {
    return this.#account;
  }

  get used(): number {
    return this.#used;
  }

  /** As `Resource.isExhausted`. */
  get isExhausted(): boolean {
    return this.resource.isExhausted(this.#account);
  }

  /** As `Resource.tryAcquire`. */
  tryAcquire(amount: number): boolean {
    if (!this.resource.tryAcquire(this.#account, amount)) return false;
    this.#used += amount;
    return true;
  }

  /** As `Resource.charge`. */
  charge(amount: number): void {
    this.resource.charge(this.#account, amount);
    this.#used += amount;
  }

  release(amount: number): void {
    assert(amount <= this.#used, "a holding releases at most what it holds", this.resource.spec);
    this.charge(-amount);
  }

  /** Releases everything. It may be called again, and the holding may be used again. */
  close(): void {
    if (this.#used > 0) this.charge(-this.#used);
  }

  /** Transfers the holding, even above the share of `account`. */
  moveTo(account: Account): void {
    this.resource.release(this.#account, this.#used);
    this.#account = account;
    this.resource.charge(account, this.#used);
  }
}

/** All resources of one node. */
export class Ledger {
  readonly time: ThreadTime;
  readonly #resources = new Map<string, Resource>();
  readonly #added: Usage[] = [];

  constructor(clock: ThreadClock) {
    this.time = new ThreadTime(clock);
  }

  get resources(): Iterable<Resource> {
    return this.#resources.values();
  }

  /** Of `resources`, and of those that were added. */
  get usage(): readonly Usage[] {
    return [...this.#resources.values(), ...this.#added];
  }

  /** Lists a resource that its owner has created, for the metrics. */
  add(resource: Usage): void {
    this.#added.push(resource);
  }

  /** The resource with the name in `spec`. The first call creates it. */
  resource(spec: ResourceSpec): Resource {
    const resource = this.#resources.get(spec.name) ?? new Resource(spec);
    assert(resource.spec.max === spec.max, "a resource has one limit", spec);
    this.#resources.set(spec.name, resource);
    return resource;
  }
}
