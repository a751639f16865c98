/**
 * Who may use the reserved rows that begin with "althing " in a transaction (design/transactions.md#reserved-rows).
 *
 * system-rows/nodes-only. The rows of jobs and held snapshots are for nodes, their job workers, and administrators, who
 *     can obtain every permission anyway. All other clients use calls of a node.
 *
 * Clients write three kinds of rows themselves:
 *
 *     ["althing saga NAMESPACE", …]      with `work` on the namespace (saga-access/own-namespace)
 *     ["althing tm NAMESPACE", …]        likewise: the decision log of transaction managers
 *     (design/transactions.md#transaction-managers)
 *     ["althing receipt", …KEY]          with the same permission on KEY (row-output/receipt)
 */
import type { Authorizer } from "../access/authorizer.ts";
import type { ActionOn, Principal } from "../access/principal.ts";
import { containsRange, type KeyRange } from "../keyspace/key-range.ts";
import { tupleRange } from "../keyspace/tuple.ts";
import { RECEIPT_SPACE } from "../mapreduce/row-output.ts";
import { BRANCH_MARK } from "../saga/journals/branch-mark.ts";
import { namespaceOf } from "../saga/namespace.ts";
import { logNamespaceOf } from "../tm/namespace.ts";
import { allowsNamespace } from "./saga-access.ts";

/** The keys that begin with one string. */
interface Space {
  readonly name: string;
  readonly range: KeyRange;
}

/** A type code, "althing saga ", a namespace, and a terminator. */
const SPACE_BYTES_MAX = 80;
const OPERATION = "execute the transaction";
const decoder = new TextDecoder();

/** The space that contains the whole range, which overlaps the reserved rows. Undefined: it spans several. */
function spaceContaining(range: KeyRange): Space | undefined {
  const end = range.from.subarray(0, SPACE_BYTES_MAX).indexOf(0, 1);
  if (end === -1) return undefined;
  const name = decoder.decode(range.from.subarray(1, end));
  const space = { name, range: tupleRange([name]) };
  return containsRange(space.range, range) ? space : undefined;
}

/**
 * Throws ACCESS_DENIED or UNAUTHENTICATED. Returns the range of a saga namespace if the action is allowed on all of
 * it, so that the caller can skip its other keys.
 */
export function requireSystemRows(
  access: Authorizer,
  principal: Principal,
  action: ActionOn<"keyspace">,
  target: { readonly range: KeyRange; readonly isKey: boolean },
): KeyRange | undefined {
  const space = spaceContaining(target.range);
  const namespace = space && (namespaceOf(space.name) ?? logNamespaceOf(space.name));
  if (space !== undefined && namespace !== undefined) {
    const needed = action === "read" ? "read" : "work";
    if (allowsNamespace(access, principal, needed, namespace)) return space.range;
    throw access.denial(principal, OPERATION, [needed, { type: "saga", name: `${namespace}/*` }]);
  }
  if (space?.name === BRANCH_MARK[0] && action === "read") return undefined; // saga-branch/paused-schedules
  if (space?.name === RECEIPT_SPACE && target.isKey) {
    const key = target.range.from.subarray(space.range.from.length);
    access.require(principal, action, { type: "keyspace", key }, OPERATION);
  } else if (!access.isAdministrator(principal)) {
    // system-rows/nodes-only
    throw access.denial(principal, OPERATION, "only nodes may use the rows of jobs and held snapshots");
  }
  return undefined;
}
