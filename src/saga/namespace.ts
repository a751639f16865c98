/**
 * Namespaces of sagas (design/transactions.md#reserved-rows). Each has its own journal in its own key range: run ids,
 * workers, locks and queues. So the permission to execute the sagas of a namespace is a permission on one range.
 */
import { invalidNamespace, isNamespace } from "../base/namespace-name.ts";

export const DEFAULT_NAMESPACE = "default";
/** The first key part of the default namespace's rows. Others append a space and their name. */
export const SAGA_SPACE = "althing saga";

/** Fails with REQUEST_INVALID. */
export function checkNamespace(name: unknown, isInPostgres = false): asserts name is string {
  if (isInPostgres ? name === DEFAULT_NAMESPACE : isNamespace(name)) return;
  if (isInPostgres) throw invalidNamespace(name, "a journal in PostgreSQL has no namespaces; use another database");
  throw invalidNamespace(name);
}

export const spaceOf = (namespace: string): string =>
  namespace === DEFAULT_NAMESPACE ? SAGA_SPACE : `${SAGA_SPACE} ${namespace}`;

/** The inverse of `spaceOf`. Undefined: the key part belongs to no namespace. */
export function namespaceOf(space: string): string | undefined {
  const name = space === SAGA_SPACE ? DEFAULT_NAMESPACE : space.slice(SAGA_SPACE.length + 1);
  return isNamespace(name) && spaceOf(name) === space ? name : undefined;
}
