/**
 * Writes the ASN.1 values that a certificate needs. Nothing here reads DER: OpenSSL parses and verifies certificates.
 * Source  ITU-T X.690, sections 8 and 10 (DER); RFC 5280, section 4.1.2.5 (times).
 */

export function tagged(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  if (content.length < 0x80) return Buffer.concat([Uint8Array.of(tag, content.length), content]);
  const digits: number[] = [];
  for (let rest = content.length; rest > 0; rest >>>= 8) digits.unshift(rest & 0xff);
  return Buffer.concat([Uint8Array.of(tag, 0x80 | digits.length, ...digits), content]);
}

export const TRUE: Buffer = tagged(0x01, Uint8Array.of(0xff));
export const sequence = (...parts: readonly Uint8Array[]): Buffer => tagged(0x30, ...parts);
export const set = (only: Uint8Array): Buffer => tagged(0x31, only);
export const octetString = (bytes: Uint8Array): Buffer => tagged(0x04, bytes);
export const utf8String = (text: string): Buffer => tagged(0x0c, Buffer.from(text));
export const bitString = (bytes: Uint8Array, unusedBits = 0): Buffer => tagged(0x03, Uint8Array.of(unusedBits), bytes);

/** `bytes` is in two's complement, most significant byte first, without redundant leading bytes. */
export const integer = (bytes: Uint8Array): Buffer => tagged(0x02, bytes);

export function objectId(dotted: string): Buffer {
  const [first = 0, second = 0, ...others] = dotted.split(".").map(Number);
  const bytes = [40 * first + second, ...others].flatMap((arc) => {
    const digits = [arc & 0x7f];
    for (let rest = arc >>> 7; rest > 0; rest >>>= 7) digits.unshift(0x80 | (rest & 0x7f));
    return digits;
  });
  return tagged(0x06, Uint8Array.from(bytes));
}

/** UTCTime through the year 2049, and GeneralizedTime from 2050. */
export function time(ms: number): Buffer {
  const date = new Date(ms);
  const digits = date.toISOString().replaceAll(/[-:T]|\.\d+/g, "");
  return date.getUTCFullYear() < 2050 ? tagged(0x17, Buffer.from(digits.slice(2))) : tagged(0x18, Buffer.from(digits));
}
