/** `node.keyspace`: the operations of `KeyspaceAdmin`, with `signal` and `timeoutMs`. */
import type { GroupId, NodeId } from "../base/ids.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import type { DrainOptions, KeyspaceAdmin, TabletPage } from "../node/tablets/keyspace-admin.ts";
import type { Clock } from "../ports/clock.ts";
import { type WaitOptions, waitOptionNames, withDeadline } from "../ports/deadline.ts";
import type { TransactionId } from "../txn/tablet-protocol.ts";

type Result<Name extends keyof KeyspaceAdmin> = Promise<Awaited<ReturnType<KeyspaceAdmin[Name]>>>;

/** Tablet placement, and what transactions wait for. A cancelled call stops waiting; its change may still happen. */
export interface KeyspaceServices {
  tablets(options?: WaitOptions): Result<"tablets">;
  tabletPage(page: TabletPage, options?: WaitOptions): Result<"tabletPage">;
  nodes(options?: WaitOptions): Result<"nodes">;
  split(tablet: GroupId, at: Uint8Array | undefined, options?: WaitOptions): Result<"split">;
  merge(tablet: GroupId, options?: WaitOptions): Result<"merge">;
  move(tablet: GroupId, to: readonly NodeId[], options?: WaitOptions): Result<"move">;
  drain(node: NodeId, drained: boolean, options?: WaitOptions & DrainOptions): Result<"drain">;
  place(node: NodeId, place: Parameters<KeyspaceAdmin["place"]>[1], options?: WaitOptions): Result<"place">;
  transactions(options?: WaitOptions & { readonly limit?: number }): Result<"transactions">;
  transaction(id: TransactionId, options?: WaitOptions): Result<"transaction">;
  resolve(id: TransactionId, options?: WaitOptions): Result<"resolve">;
}

/** A method call as plain data, so that it can cross threads. */
export interface KeyspaceCall {
  readonly name: keyof KeyspaceAdmin;
  readonly args: readonly unknown[];
}

/** `options` can only keep a call from starting (start-gate/cancelled-stays-undone). */
export type SendKeyspaceCall = (call: KeyspaceCall, options: WaitOptions) => Promise<unknown>;

export async function callAdmin(admin: KeyspaceAdmin, { name, args }: KeyspaceCall): Promise<unknown> {
  return await Reflect.apply(admin[name], admin, args);
}

export function keyspaceServices(send: SendKeyspaceCall, clock: Clock): KeyspaceServices {
  const call = async <Name extends keyof KeyspaceAdmin>(
    name: Name,
    args: Parameters<KeyspaceAdmin[Name]>,
    options: WaitOptions = {},
    ownOptions: readonly string[] = [],
  ): Result<Name> => {
    const action = `call ${name}()`;
    checkKnownOptions(action, options, [...ownOptions, ...waitOptionNames]);
    return await (withDeadline(clock, action, options, (signal) => send({ name, args }, { signal })) as Result<Name>);
  };
  return {
    tablets: (options) => call("tablets", [], options),
    tabletPage: (page, options) => call("tabletPage", [page], options),
    nodes: (options) => call("nodes", [], options),
    split: (tablet, at, options) => call("split", [tablet, at], options),
    merge: (tablet, options) => call("merge", [tablet], options),
    move: (tablet, to, options) => call("move", [tablet, to], options),
    drain: (node, drained, options) =>
      call("drain", [node, drained, { force: options?.force ?? false }], options, ["force"]),
    place: (node, place, options) => call("place", [node, place], options),
    transactions: (options) =>
      call("transactions", options?.limit === undefined ? [] : [{ limit: options.limit }], options, ["limit"]),
    transaction: (id, options) => call("transaction", [id], options),
    resolve: (id, options) => call("resolve", [id], options),
  };
}
