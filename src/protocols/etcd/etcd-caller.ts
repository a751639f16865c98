/**
 * The authenticated client of one RPC, and the permissions that etcd's requests need.
 * Source  etcd 3.4, `etcdserver/apply_auth.go` (which parts of a request are checked).
 *
 * etcd-access/whole-txn. A transaction needs the permissions of its comparisons and of both branches, including nested
 *     transactions, whichever branch is taken.
 * etcd-access/previous-values. A write that returns previous values also needs the permission to read them.
 * etcd-access/lease-owner. Only the user who granted a lease, or one who may write all keys, can attach keys to it,
 *     renew it, inspect it or revoke it. Renewing and revoking also need the permission to write its keys, and listing
 *     its keys the permission to read them. The lease may end, and another user may grant its id, between the check
 *     and the execution of a request. So the store checks the owner again, and then does not find the lease.
 * etcd-access/bounded-lease. Each renewal checks every key of the lease without yielding, unless the user may write all
 *     keys. So other users can attach only a limited number of keys.
 */

import type { AuditCategory } from "../../access/audit/audit-log.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import {
  type Action,
  type ActionOn,
  ALL_ETCD_KEYS,
  accountOf,
  CLUSTER,
  type Principal,
  type Resource,
} from "../../access/principal.ts";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import type { AlthingError } from "../../base/errors.ts";
import type { Account } from "../../base/ledger.ts";
import type { LeaseService } from "../../coordination/lease-service.ts";
import type { DeleteRangeRequest, PutRequest, RequestOp, TxnRequest } from "../../coordination/messages.ts";
import { bytesOfName } from "../../coordination/store/record.ts";

type KeyAction = ActionOn<"etcd">;

const FIRST_KEY = Uint8Array.of(0);
/** etcd-access/bounded-lease */
const LEASE_KEYS_MAX = 100_000;

/** The keys of etcd's (key, range_end). An empty end: one key. An end of one zero byte: all keys from `key` on. */
export function etcdKeys({ key, rangeEnd }: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array }): Resource {
  const from = key.length === 0 ? FIRST_KEY : key;
  if (rangeEnd.length === 0) return { type: "etcd", key: from };
  return { type: "etcd", from, to: rangeEnd.length === 1 && rangeEnd[0] === 0 ? undefined : rangeEnd };
}

export class EtcdCaller {
  readonly principal: Principal;
  readonly access: Authorizer;
  /** This node has caught up for this call, so a lease that it does not know does not exist. */
  hasCaughtUp = false;
  readonly #leases: Pick<LeaseService, "find">;
  /** The cause of the last check that was false. */
  #missing: Parameters<Authorizer["denial"]>[2] = "the caller lacks the permission";

  constructor(principal: Principal, access: Authorizer, leases: Pick<LeaseService, "find">) {
    this.principal = principal;
    this.access = access;
    this.#leases = leases;
  }

  /** The error for the last check that was false. */
  denial(): AlthingError {
    return this.access.denial(this.principal, "serve the request", this.#missing);
  }

  /** Call it before a denial (access/current-before-deciding). Fails as `Users.refresh` does. */
  async catchUp(): Promise<void> {
    await this.access.whenCurrent(this.principal, false);
  }

  audited<T>(category: AuditCategory, action: string, target: string | undefined, work: () => Promise<T>): Promise<T> {
    return this.access.audited(this.principal, { category, action, target }, work);
  }

  get account(): Account {
    return accountOf(this.principal);
  }

  get isAuthenticated(): boolean {
    return this.access.isAuthenticated(this.principal);
  }

  may(action: Action, resource: Resource): boolean {
    if (this.access.allow(this.principal, action, resource)) return true;
    this.#missing = [action, resource];
    return false;
  }

  mayAdminister(action: ActionOn<"cluster">): boolean {
    return this.may(action, CLUSTER);
  }

  mayUseAll(action: KeyAction): boolean {
    return this.may(action, ALL_ETCD_KEYS);
  }

  /** Then no request for keys or leases has to be decoded for its check. */
  get isUnrestricted(): boolean {
    const { access, principal } = this;
    return access.allow(principal, "write", ALL_ETCD_KEYS) && access.allow(principal, "read", ALL_ETCD_KEYS);
  }

  mayUseKey(action: KeyAction, key: Uint8Array): boolean {
    return this.may(action, { type: "etcd", key });
  }

  mayPut({ key, prevKv, lease }: PutRequest): boolean {
    // etcd-access/previous-values
    return this.mayUseKey("write", key) && (!prevKv || this.mayUseKey("read", key)) && this.mayAttachTo(lease);
  }

  /** etcd-access/bounded-lease */
  mayAttachTo(id: bigint): boolean {
    if (!this.mayUseLease(id)) return false;
    if (id === 0n || (this.#leases.find(id)?.keys.size ?? 0) < LEASE_KEYS_MAX || this.mayUseAll("write")) return true;
    this.#missing = `the lease has ${LEASE_KEYS_MAX} keys, the limit for a user who may write only some; use another one`;
    return false;
  }

  mayDelete(request: DeleteRangeRequest): boolean {
    const keys = etcdKeys(request);
    return this.may("write", keys) && (!request.prevKv || this.may("read", keys)); // etcd-access/previous-values
  }

  /** etcd-access/whole-txn */
  mayRun({ compare, success, failure }: TxnRequest): boolean {
    const mayRunAll = (ops: readonly RequestOp[]): boolean => ops.every((op) => this.#mayRunOp(op));
    return compare.every((one) => this.may("read", etcdKeys(one))) && mayRunAll(success) && mayRunAll(failure);
  }

  #mayRunOp({ request }: RequestOp): boolean {
    switch (request?.type) {
      case "requestRange":
        return this.may("read", etcdKeys(request.value));
      case "requestPut":
        return this.mayPut(request.value);
      case "requestDeleteRange":
        return this.mayDelete(request.value);
      case "requestTxn":
        return this.mayRun(request.value);
      case undefined:
        return true; // the store rejects it
    }
  }

  /** The keys of a lock or an election are those that begin with `name/`. */
  mayUseQueue(action: KeyAction, name: Uint8Array): boolean {
    const [from, to] = [concatBytes([name, utf8("/")]), concatBytes([name, utf8("0")])];
    return this.may(action, { type: "etcd", from, to });
  }

  /** A lease is useless without the permission to write some key. */
  get mayGrantLeases(): boolean {
    return this.access.allowPart(this.principal, "etcd", { action: "write" }) || this.mayUseAll("write");
  }

  get leaseOwner(): string {
    return this.access.ownerOf(this.principal);
  }

  /** etcd-access/lease-owner. The owner that the leases of a request must have when it is executed. Empty: any. */
  get requiredOwner(): string {
    return this.access.allow(this.principal, "write", ALL_ETCD_KEYS) ? "" : this.leaseOwner;
  }

  /** etcd-access/lease-owner. `onKeys`: the action that is also needed on each key of the lease. */
  mayUseLease(id: bigint, onKeys?: KeyAction): boolean {
    if (id === 0n) return this.isAuthenticated; // no lease
    const mayWriteAll = this.mayUseAll("write");
    if (mayWriteAll && (onKeys === undefined || this.mayUseAll(onKeys))) return true;
    const lease = this.#leases.find(id);
    if (lease === undefined) return this.hasCaughtUp && this.isAuthenticated;
    if (!mayWriteAll && (lease.owner !== this.leaseOwner || !this.mayGrantLeases)) {
      this.#missing = "the lease belongs to another user, or the caller may write no key";
      return false;
    }
    if (onKeys === undefined) return true;
    for (const { name } of lease.keys) if (!this.mayUseKey(onKeys, bytesOfName(name))) return false;
    return true;
  }
}
