/** Each namespace has its own decision log, in its own key range. The names are those of saga namespaces (ADR 109). */
import { AlthingError } from "../base/errors.ts";

export const DEFAULT_NAMESPACE = "default";
/** The first key part of a log's rows is this, followed by the namespace. */
export const TM_SPACE = "althing tm ";

const isNamespace = (name: unknown): name is string => typeof name === "string" && /^[a-z0-9][\w-]{0,62}$/i.test(name);

/** Fails with REQUEST_INVALID. */
export function spaceOf(namespace: string): string {
  if (isNamespace(namespace)) return TM_SPACE + namespace;
  const rule = "it must have 1 to 63 letters, digits, _ or -, and begin with a letter or a digit";
  throw new AlthingError("REQUEST_INVALID", `Cannot use the namespace ${String(namespace).slice(0, 100)}: ${rule}`);
}

/** The inverse of `spaceOf`. Undefined: the key part belongs to no log. */
export function logNamespaceOf(space: unknown): string | undefined {
  const name = typeof space === "string" && space.startsWith(TM_SPACE) ? space.slice(TM_SPACE.length) : undefined;
  return isNamespace(name) ? name : undefined;
}
