/** Listen addresses (`host:port`, IPv6 hosts in brackets), and whether other machines can reach them. */
import { AlthingError } from "../base/errors.ts";
import type { Address } from "../host/network/address.ts";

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
 * True for `localhost`, 127.0.0.0/8 and ::1, also in the brackets of a URL. Other names are not, because they may
 * resolve to another address later.
 */
export function isLoopback(host: string): boolean {
  return host === "localhost" || /^127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(host) || host === "::1" || host === "[::1]";
}

/** Whether the bytes of a connection can leave this machine. This says nothing about who the client is. */
export function crossesNetwork({ localAddress = "" }: { readonly localAddress?: string | undefined }): boolean {
  return !isLoopback(localAddress.replace(/^::ffff:/, ""));
}

/** The URL that clients use for the public port at `host:port`. */
export function clientUrlOf(address: string, { insecure }: { readonly insecure: boolean }): string {
  const host = address.slice(0, address.lastIndexOf(":"));
  return `${insecure || isLoopback(host) ? "http" : "https"}://${address}`;
}
