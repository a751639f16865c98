/**
 * IPv4 and IPv6 networks in CIDR notation.
 * Source  RFC 4632, section 3.1; RFC 4291, sections 2.2, 2.3 and 2.5.5.2 (IPv4-mapped addresses).
 */

export interface IpNetwork {
  readonly bits: 32 | 128;
  readonly address: bigint;
  readonly prefixLength: number;
}

/** The upper 96 bits of `::ffff:a.b.c.d`. */
const IPV4_MAPPED = 0xffffn;
/** The length of the longest IPv6 address. A malformed one from a header could have any length. */
const ADDRESS_CHARS_MAX = 45;

/** Parses `10.0.0.0/8`, `2001:db8::/32` or one address. IPv4-mapped ones become IPv4. Undefined: malformed. */
export function parseNetwork(text: string): IpNetwork | undefined {
  const [, host = "", length] = /^([^/]+)(?:\/(0|[1-9]\d{0,2}))?$/.exec(text) ?? [];
  const bits = host.includes(":") ? 128 : 32;
  const address = bits === 32 ? parseIpv4(host) : parseIpv6(host);
  const prefixLength = Number(length ?? bits);
  if (address === undefined || prefixLength > bits) return undefined;
  return bits === 128 && prefixLength >= 96 && address >> 32n === IPV4_MAPPED
    ? { bits: 32, address: address & 0xffff_ffffn, prefixLength: prefixLength - 96 }
    : { bits, address, prefixLength };
}

/** Whether a network contains the address. A zone (`fe80::1%eth0`) is ignored; a malformed address is in none. */
export function isInNetworks(address: string, networks: readonly IpNetwork[]): boolean {
  const host = address.includes("/") ? undefined : parseNetwork(address.replace(/%.*/, ""));
  return networks.some(
    ({ bits, address: base, prefixLength }) =>
      host?.bits === bits && (host.address ^ base) >> BigInt(bits - prefixLength) === 0n,
  );
}

/**
 * The addresses that one client usually controls: an IPv4 address, or the IPv6 network with a prefix of `bits`. Every
 * local user can connect from any address in 127.0.0.0/8.
 */
export function networkOf(address: string, bits = 64): string {
  const unmapped = address.includes(".") ? address.replace(/^::ffff:/, "") : address;
  if (!unmapped.includes(":")) return unmapped.startsWith("127.") ? "127.0.0.0/8" : unmapped;
  const parsed = parseNetwork(address.replace(/%.*/, ""));
  if (parsed?.bits !== 128) return address.slice(0, ADDRESS_CHARS_MAX);
  return `${(parsed.address >> BigInt(128 - bits)).toString(16)}/${bits}`;
}

/** Rejects leading zeros, which some programs read as octal. */
function parseIpv4(text: string): bigint | undefined {
  const parts = text.split(".");
  if (parts.length !== 4 || !parts.every((part) => /^(0|[1-9]\d{0,2})$/.test(part) && Number(part) < 256)) {
    return undefined;
  }
  return parts.reduce((sum, part) => (sum << 8n) | BigInt(part), 0n);
}

function parseIpv6(text: string): bigint | undefined {
  const tail = text.lastIndexOf(":") + 1;
  const ipv4 = parseIpv4(text.slice(tail));
  const halves = (ipv4 === undefined ? text : `${text.slice(0, tail)}0:0`).split("::");
  const [left = [], right = []] = halves.map((half) => (half === "" ? [] : half.split(":")));
  const omitted = 8 - left.length - right.length;
  if (halves.length > 2 || (halves.length === 2 ? omitted < 1 : omitted !== 0)) return undefined;
  const groups = [...left, ...Array.from({ length: omitted }, () => "0"), ...right];
  if (!groups.every((group) => /^[0-9a-f]{1,4}$/i.test(group))) return undefined;
  return groups.reduce((sum, group) => (sum << 16n) | BigInt(`0x${group}`), 0n) | (ipv4 ?? 0n);
}
