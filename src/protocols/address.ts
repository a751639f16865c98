/** Listen addresses (`host:port`, IPv6 hosts in brackets), and the check that only this machine can reach them. */
import { AlthingError } from "../base/errors.ts";
import { type Address, formatAddress } from "../host/network/address.ts";

/** Fails with CONFIG_INVALID. */
export function parseAddress(text: string): Address {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]]+)):([0-9]{1,5})$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || !(port <= 65_535)) {
    throw new AlthingError(
      "CONFIG_INVALID",
      `Cannot listen on "${text}": an address is host:port, as in 127.0.0.1:7400`,
    );
  }
  return { host, port };
}

/**
 * True for `localhost`, 127.0.0.0/8 and ::1. Other names are not, because they may resolve to another address later.
 */
export function isLoopback(host: string): boolean {
  return host === "localhost" || /^127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(host) || host === "::1";
}

/** Fails with CONFIG_INVALID, or with ADDRESS_UNSAFE if other machines can reach the address without `insecure`. */
export function checkExposure(text: string, options: { readonly insecure: boolean }): void {
  const address = parseAddress(text);
  if (isLoopback(address.host) || options.insecure) return;
  throw new AlthingError(
    "ADDRESS_UNSAFE",
    `Cannot listen on ${formatAddress(address)}: everyone who can reach it could read and write all data, without encryption; listen on 127.0.0.1, or set insecure (--insecure) if you trust the network`,
  );
}
