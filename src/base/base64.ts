/** Base64 (RFC 4648, section 4). */

import { BytesError } from "./bytes.ts";

/** The padding is optional. Throws `BytesError` for other text, also for the white space that JavaScript would skip. */
export function fromBase64(text: string): Uint8Array {
  const reason = "text that is not base64";
  if (/\s/.test(text)) throw new BytesError(reason);
  try {
    return Uint8Array.fromBase64(text);
  } catch {
    throw new BytesError(reason);
  }
}
