/**
 * Namespaces of sagas (ADR 109). Each has its own journal in its own key range: run ids, workers, locks and queues. So
 * the permission to execute the sagas of a namespace is a permission on one range.
 */
import { AlthingError } from "../base/errors.ts";

export const DEFAULT_NAMESPACE = "default";
/** The first key part of the default namespace's rows. Others append a space and their name. */
export const SAGA_SPACE = "althing saga";

const isNamespace = (name: unknown): name is string => typeof name === "string" && /^[a-z0-9][\w-]{0,62}$/i.test(name);

/** Fails with REQUEST_INVALID. */
export function checkNamespace(name: unknown, isInPostgres = false): asserts name is string {
  if (isInPostgres ? name === DEFAULT_NAMESPACE : isNamespace(name)) return;
  const rule = isInPostgres
    ? "a journal in PostgreSQL has no namespaces; use another database"
    : "it must have 1 to 63 letters, digits, _ or -, and begin with a letter or a digit";
  throw new AlthingError("REQUEST_INVALID", `Cannot use the namespace ${String(name).slice(0, 100)}: ${rule}`);
}

export const spaceOf = (namespace: string): string =>
  namespace === DEFAULT_NAMESPACE ? SAGA_SPACE : `${SAGA_SPACE} ${namespace}`;

/** The inverse of `spaceOf`. Undefined: the key part belongs to no namespace. */
export function namespaceOf(space: string): string | undefined {
  const name = space === SAGA_SPACE ? DEFAULT_NAMESPACE : space.slice(SAGA_SPACE.length + 1);
  return isNamespace(name) && spaceOf(name) === space ? name : undefined;
}
