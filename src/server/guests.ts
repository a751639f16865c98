/**
 * Decides whom a node serves without credentials.
 *
 * guests/owner-only. Unless `guestAccess` is set, a guest runs as the node's own operating system user, or gives the
 *     guest password, which only that user can learn.
 */
import { hash, randomBytes } from "node:crypto";
import type { EntranceSettings } from "../access/node-access.ts";
import { AlthingError } from "../base/errors.ts";
import type { GuestAccess } from "../config/node-config.ts";
import { isLoopback, parseAddress } from "../wire/address.ts";

export interface GuestOptions {
  readonly listen: string | false;
  readonly guestAccess?: GuestAccess | undefined;
  readonly node: { readonly acceptor?: boolean | undefined };
}

/** Fails with CONFIG_INVALID. */
export function guestAccessOf({ listen, guestAccess, node }: GuestOptions): GuestAccess {
  if (listen === false) return "none";
  if (isLoopback(parseAddress(listen).host)) {
    // An acceptor cannot know whether authentication is enabled, so its guests never administer.
    return guestAccess === undefined || (guestAccess === "all" && node.acceptor === true) ? "data" : guestAccess;
  }
  if (guestAccess === undefined || guestAccess === "none") return "none";
  throw new AlthingError("CONFIG_INVALID", `Cannot admit guests on ${listen}: other machines can reach this address`, {
    details: { next: "listen on 127.0.0.1, or remove guestAccess and give each client credentials" },
  });
}

export function entranceOf(options: GuestOptions, adminToken: string | undefined): EntranceSettings {
  const guestAccess = guestAccessOf(options);
  const isOwnerOnly = options.guestAccess === undefined && guestAccess !== "none";
  const guestPassword = isOwnerOnly ? guestPasswordOf(adminToken ?? randomBytes(32).toString("hex")) : undefined;
  return { guestAccess, adminToken, guestPassword };
}

/** It stays the same across restarts, and does not reveal the token. */
export const guestPasswordOf = (adminToken: string): string => hash("sha256", `guest ${adminToken}`).slice(0, 32);
