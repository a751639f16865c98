/**
 * Addresses that a request to "some service on the internet" must not reach: this machine, its network, and the
 * metadata service of a cloud.
 * Source  RFC 6890 (Special-Purpose IP Address Registries); RFC 4291, section 2.5.5 (IPv4 in IPv6); RFC 6052
 *         (64:ff9b::/96).
 */
import { BlockList, isIPv6 } from "node:net";

const blocked = new BlockList();

for (const subnet of [
  "0.0.0.0/8",
  "10.0.0.0/8",
  "100.64.0.0/10",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "172.16.0.0/12",
  "192.0.0.0/24",
  "192.0.2.0/24",
  "192.88.99.0/24",
  "192.168.0.0/16",
  "198.18.0.0/15",
  "198.51.100.0/24",
  "203.0.113.0/24",
  "224.0.0.0/4",
  "240.0.0.0/4",
  "::/96",
  "64:ff9b::/96",
  "64:ff9b:1::/48",
  "100::/64",
  "2001::/23",
  "2001:db8::/32",
  "2002::/16",
  "fc00::/7",
  "fe80::/10",
  "fec0::/10",
  "ff00::/8",
]) {
  const [address = "", bits] = subnet.split("/");
  blocked.addSubnet(address, Number(bits), address.includes(":") ? "ipv6" : "ipv4"); // `isIPv6` would slow the start
}

/** Also `::ffff:127.0.0.1`, which is 127.0.0.1. */
export const isPrivate = (address: string): boolean => blocked.check(address, isIPv6(address) ? "ipv6" : "ipv4");
