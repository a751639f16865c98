/** The names of namespaces, which sagas and transaction managers share (design/transactions.md#reserved-rows). */
import { AlthingError } from "./errors.ts";

export const isNamespace = (name: unknown): name is string =>
  typeof name === "string" && /^[a-z0-9][\w-]{0,62}$/i.test(name);

/** Adds the flag for the namespace to a command. */
export const inNamespace = (words: string, namespace: string): string =>
  namespace === "default" ? words : `${words} --namespace ${namespace}`;

export function invalidNamespace(
  name: unknown,
  rule = "it must have 1 to 63 letters, digits, _ or -, and begin with a letter or a digit",
): AlthingError {
  return new AlthingError("REQUEST_INVALID", `Cannot use the namespace ${String(name).slice(0, 100)}: ${rule}`);
}
