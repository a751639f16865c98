/** The administrator's token of test nodes that listen beyond loopback, and so admit no guests. */
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { atExit } from "./at-exit.ts";

export const adminToken: string = randomBytes(32).toString("hex");
let file: string | undefined;

const isLoopback = (endpoint: string): boolean => /^(\w+:\/\/)?(127\.|localhost|\[::1\])/.test(endpoint);

/** The environment of a node that listens on `host`. On loopback, clients without credentials may do everything. */
export function accessEnvironment(host: string): Readonly<Record<string, string>> {
  if (isLoopback(host)) return { ALTHING_GUEST_ACCESS: "all" };
  if (file === undefined) {
    const directory = mkdtempSync(join(tmpdir(), "althing-token-"));
    atExit(() => rmSync(directory, { recursive: true, force: true }));
    file = join(directory, "admin.token");
    writeFileSync(file, adminToken, { mode: 0o600 });
  }
  return { ALTHING_ADMIN_TOKEN_FILE: file };
}

/** The headers of a request to `endpoint`. There is no token unless a node was given it, because etcd rejects it. */
export function authorizationFor(endpoint: string): Readonly<Record<string, string>> {
  return isLoopback(endpoint) || file === undefined ? {} : { authorization: `Bearer ${adminToken}` };
}
