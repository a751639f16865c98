/**
 * Each namespace has its own decision log, in its own key range. The names are those of saga namespaces
 * (design/transactions.md#reserved-rows).
 */
import { invalidNamespace, isNamespace } from "../base/namespace-name.ts";

export const DEFAULT_NAMESPACE = "default";
/** The first key part of a log's rows is this, followed by the namespace. */
export const TM_SPACE = "althing tm ";

/** Fails with REQUEST_INVALID. */
export function spaceOf(namespace: string): string {
  if (isNamespace(namespace)) return TM_SPACE + namespace;
  throw invalidNamespace(namespace);
}

/** The inverse of `spaceOf`. Undefined: the key part belongs to no log. */
export function logNamespaceOf(space: unknown): string | undefined {
  const name = typeof space === "string" && space.startsWith(TM_SPACE) ? space.slice(TM_SPACE.length) : undefined;
  return isNamespace(name) ? name : undefined;
}
