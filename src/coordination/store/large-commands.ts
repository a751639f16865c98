/** Commands that may touch any number of keys: deletions, transactions, lease ends (kv-store/sliced-command). */
import { assert } from "../../base/assert.ts";
import type { SliceMeter, Steps } from "../../base/slices.ts";
import type { ApplyPoint } from "../../group/state-machine.ts";
import { AlarmType, DeleteRangeRequest, TxnRequest } from "../messages.ts";
import { CommandTag, LeaseExpire, LeaseRevoke, OwnedRequest } from "./command.ts";
import type { Lease } from "./lease-table.ts";
import type { StoreData } from "./store-data.ts";
import type { StoreResult } from "./store-result.ts";
import { deleteInSlices, executeTxn, hasPut } from "./txn.ts";

const largeTags: ReadonlySet<number> = new Set([
  CommandTag.deleteRange,
  CommandTag.txn,
  CommandTag.ownedTxn,
  CommandTag.leaseRevoke,
  CommandTag.leaseExpire,
]);

export function isLarge(tag: number): boolean {
  return largeTags.has(tag);
}

/** Throws BytesError on a malformed command. */
export function* largeCommand(
  data: StoreData,
  tag: number,
  body: Uint8Array,
  point: ApplyPoint,
  meter: SliceMeter,
): Steps<StoreResult> {
  switch (tag) {
    case CommandTag.deleteRange:
      return yield* deleteRange(data, DeleteRangeRequest.decode(body), meter);
    case CommandTag.txn:
      return yield* transact(data, TxnRequest.decode(body), meter);
    case CommandTag.ownedTxn: {
      const { request, owner } = OwnedRequest.decode(body);
      return yield* transact(data, TxnRequest.decode(request), meter, owner);
    }
    case CommandTag.leaseRevoke: {
      const { id, owner } = LeaseRevoke.decode(body);
      return yield* revokeLease(data, data.leases.get(id, owner), meter);
    }
    default: {
      assert(tag === CommandTag.leaseExpire, "a command that may be large", { tag });
      // The command carries the term of the leader whose clock expired the lease. If another leader appended this
      // entry, the client may have renewed the lease with that leader, so the command is void (etcd issue 15247).
      const { id, term, serial } = LeaseExpire.decode(body);
      if (term !== point.term) return { type: "error", error: "FENCED" };
      const lease = data.leases.get(id);
      return yield* revokeLease(data, lease?.serial === serial ? lease : undefined, meter); // lessor/same-grant
    }
  }
}

function* deleteRange({ mvcc }: StoreData, request: DeleteRangeRequest, meter: SliceMeter): Steps<StoreResult> {
  if (request.key.length === 0) return { type: "error", error: "EMPTY_KEY" };
  mvcc.begin();
  const { deleted, prevKvs } = yield* deleteInSlices(mvcc, request, meter);
  return { type: "delete-range", revision: mvcc.commit(), deleted, prevKvs };
}

function* transact(data: StoreData, request: TxnRequest, meter: SliceMeter, owner = ""): Steps<StoreResult> {
  const { mvcc, leases, alarms } = data;
  if (alarms.has(AlarmType.NOSPACE) && hasPut(request)) return { type: "error", error: "NO_SPACE" };
  return yield* executeTxn(mvcc, { get: (id) => leases.get(id, owner) }, request, meter);
}

function* revokeLease({ mvcc, leases }: StoreData, lease: Lease | undefined, meter: SliceMeter): Steps<StoreResult> {
  if (lease === undefined) return { type: "error", error: "LEASE_NOT_FOUND" };
  leases.listener?.revoked(lease.id); // lessor/renewal-before-apply
  mvcc.begin();
  yield* mvcc.deleteLeased(lease.keys, meter);
  const revision = mvcc.commit();
  leases.revoke(lease.id);
  return { type: "lease-revoke", revision };
}
