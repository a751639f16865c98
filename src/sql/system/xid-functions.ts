/** The functions that assign an `xid8` and take a `pg_snapshot`. */
import { checkNewerBuiltins } from "../catalog/newer-builtins.ts";
import { snapshotText } from "../values/xid-types.ts";
import { type SystemCall, type SystemPart, systemFunction } from "./system-part.ts";

async function currentId({ execution: { owner, block } }: SystemCall): Promise<bigint> {
  checkNewerBuiltins(owner.services.store, "pg_current_xact_id()");
  return BigInt(await owner.services.transactionIds.assign(block.transaction));
}

function idIfAssigned(call: SystemCall): Promise<bigint> | bigint | null {
  const { owner, block } = call.execution;
  const { transactionIds, transactionNumbers, store } = owner.services;
  if (!block.hasEffects && (block.number ?? transactionIds.idOf(block.transaction)) === undefined) return null;
  // Transaction managers ask whether a transaction has written, also during an upgrade.
  return store.hasNewerBuiltins ? currentId(call) : (block.number ??= transactionNumbers.next());
}

const snapshots = new WeakMap<SystemCall, Promise<string>>();

const currentSnapshot = (call: SystemCall): Promise<string> =>
  snapshots.getOrInsertComputed(call, async ({ execution: { owner, block, checked } }) =>
    snapshotText(await owner.services.transactionIds.snapshot(checked, block.transaction)),
  );

export const xidPart: SystemPart = {
  functions: [
    systemFunction("pg_current_xact_id() xid8", currentId),
    systemFunction("pg_current_xact_id_if_assigned() xid8", idIfAssigned),
    systemFunction("pg_current_snapshot() pg_snapshot", currentSnapshot),
  ],
};
