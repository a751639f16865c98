/** The update of a map that JavaScript lacks. */

/** Appends a value to the list of its key. */
export function addToList<K, V>(
  lists: Pick<Map<K, V[]>, "get"> & { set(key: K, list: V[]): unknown },
  key: K,
  value: V,
): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}
