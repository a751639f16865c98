/** Whether `JSON.stringify` would write `{}` for an object that has elements, such as an iterator or a generator. */
export function isOpaqueIterable(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Array.isArray(value) || ArrayBuffer.isView(value)) return false;
  return Symbol.iterator in value && !("toJSON" in value) && Object.keys(value).length === 0;
}
