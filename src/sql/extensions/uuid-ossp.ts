/**
 * uuid-ossp: UUIDs of versions 1, 3, 4 and 5.
 * Source  RFC 4122, sections 4.2 to 4.4 and appendix C.
 */
import { utf8 } from "../../base/bytes.ts";
import { type FunctionDefinition, fn, type Options } from "../functions/define-function.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { parseHex, uuidOfHex } from "../values/text-types.ts";
import type { ExtensionContents } from "./define-extension.ts";

const volatile: Options = { volatility: "volatile" };

/** From 1582-10-15 to 2000-01-01, in units of 100 ns. */
const GREGORIAN_OFFSET = 152_384n * 864_000_000_000n;

function uuidOf(bytes: Uint8Array, version: number): string {
  const uuid = Uint8Array.from(bytes.subarray(0, 16));
  uuid[6] = ((uuid[6] ?? 0) & 0x0f) | (version << 4);
  uuid[8] = ((uuid[8] ?? 0) & 0x3f) | 0x80;
  return uuidOfHex(uuid.toHex());
}

/** By the node's source of random numbers. The timestamps of a node increase, even within one tick of its clock. */
const lastTicks = new WeakMap<object, bigint>();

/** The clock sequence and the node are random for each value, so the values of two nodes differ (section 4.5). */
function timeBased({ clock, random }: SqlEnvironment): string {
  const [now, last = 0n] = [clock() * 10n + GREGORIAN_OFFSET, lastTicks.get(random)];
  const ticks = now > last ? now : last + 1n;
  lastTicks.set(random, ticks);
  const bytes = new Uint8Array(16);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, Number(BigInt.asUintN(32, ticks)));
  view.setUint16(4, Number(BigInt.asUintN(16, ticks >> 32n)));
  view.setUint16(6, Number(BigInt.asUintN(12, ticks >> 48n)));
  bytes.set(random.bytes(8), 8);
  view.setUint8(10, view.getUint8(10) | 0x03); // multicast and locally administered: no network card has this address
  return uuidOf(bytes, 1);
}

const nameBased = (version: number, algorithm: "md5" | "sha1"): FunctionDefinition =>
  fn(`uuid_generate_v${version}(namespace uuid, name text) uuid`, ({ kernels }, namespace: string, name: string) => {
    const digest = kernels[algorithm]();
    digest.update(parseHex(namespace.replaceAll("-", "")));
    digest.update(utf8(name));
    return uuidOf(digest.digest(), version);
  });

const namespaces = { dns: 0, url: 1, oid: 2, x500: 4 };

export const uuidOssp = (): ExtensionContents => ({
  functions: [
    fn("uuid_nil() uuid", () => uuidOfHex("0".repeat(32))),
    ...Object.entries(namespaces).map(([name, digit]) =>
      fn(`uuid_ns_${name}() uuid`, () => `6ba7b81${digit}-9dad-11d1-80b4-00c04fd430c8`),
    ),
    fn("uuid_generate_v1() uuid", timeBased, volatile),
    fn("uuid_generate_v1mc() uuid", timeBased, volatile),
    nameBased(3, "md5"),
    fn("uuid_generate_v4() uuid", ({ random }) => uuidOf(random.bytes(16), 4), volatile),
    nameBased(5, "sha1"),
  ],
});
