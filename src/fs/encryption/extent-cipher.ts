/**
 * The `cipher` of an extent: which keystream encrypts its bytes, and where in it they are. It is anchored at a blob and
 * not at the extent's first byte, so it stays valid when the extent is cut.
 *
 * Example, with blobs of 8 bytes: `k.s.40.100` says that blob 40 starts at byte 100 of the keystream. So the extent
 * { first: 41, skip: 2 } starts at byte 110. With `.g` at the end, the blobs have the format of `sealed-blobs.ts`.
 */
import { isHole } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";

/** A place in the keystream of one write. */
export interface StreamPosition {
  /** The id of a data key. Empty: the customer's key. */
  readonly keyId: string;
  /** Random for each write, in base64. */
  readonly salt: string;
  readonly position: number;
  /** False: counter mode without tags, which cluster versions before 3 write. */
  readonly isAuthenticated: boolean;
}

/** Marks an extent whose first byte was encrypted at this position. */
export function withCipher(extent: Extent, { keyId, salt, position, isAuthenticated }: StreamPosition): Extent {
  const cipher = `${keyId}.${salt}.${extent.first}.${position - (extent.skip ?? 0)}`;
  return { ...extent, cipher: isAuthenticated ? `${cipher}.g` : cipher };
}

/** The position of an extent's first byte. Undefined: it is not encrypted. */
export function streamOf({ cipher, first, skip = 0 }: Extent, blobBytes: number): StreamPosition | undefined {
  if (cipher === undefined) return undefined;
  const [keyId = "", salt = "", blob, start, mode] = cipher.split(".");
  const position = Number(start) + (first - Number(blob)) * blobBytes + skip;
  return { keyId, salt, position, isAuthenticated: mode === "g" };
}

export const keyIdOf = ({ cipher }: Extent): string | undefined => cipher?.slice(0, cipher.indexOf("."));

export const isEncrypted = ({ cipher }: Extent): boolean => cipher !== undefined;

export const hasCustomerKey = ({ cipher }: Extent): boolean => cipher?.startsWith(".") === true;

export const isPlaintext = (extent: Extent): boolean => !isEncrypted(extent) && !isHole(extent);
