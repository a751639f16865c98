/** The encoding of extents in rows. */
import type { Extent } from "../contents/content-store.ts";

/** The compact form of an extent in a row: session, first blob, bytes, and optionally `skip` and `cipher`. */
export type ExtentNumbers = readonly [number, number, number, number?, string?];

export function numbersOf({ session, first, byteCount, skip = 0, cipher }: Extent): ExtentNumbers {
  if (cipher !== undefined) return [session, first, byteCount, skip, cipher];
  return skip === 0 ? [session, first, byteCount] : [session, first, byteCount, skip];
}

export function extentOf([session, first, byteCount, skip = 0, cipher]: ExtentNumbers): Extent {
  const extent = skip === 0 ? { session, first, byteCount } : { session, first, byteCount, skip };
  return cipher === undefined ? extent : { ...extent, cipher };
}
