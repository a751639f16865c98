/**
 * Tells whether the client of a loopback connection runs as the same operating system user as this process.
 * Source  `/proc/net/tcp` in proc(5), which lists each socket with the user who has created it.
 *
 * local-peers/proof-or-foreign. A client is the same user only if the kernel lists its open socket under that user. On
 *     a system without these tables, no client is.
 */
import { type FileHandle, open } from "node:fs/promises";
import { isIPv4, type Socket } from "node:net";

export type Endpoints = Pick<Socket, "localAddress" | "localPort" | "remoteAddress" | "remotePort">;

/** A socket's user by `LOCAL REMOTE`, in the notation of the tables. Undefined: it was not found yet. */
type Owners = Map<string, number | undefined>;

/** A table that changes while it is read can omit a socket. */
const SCANS_MAX = 3;
/** Addresses, user and inode. A socket that its process has closed has the inode 0, and is listed as root's. */
const LINE =
  /^ *\d+: (?:0{16}(?:FFFF0000|0000FFFF))?(\S+) (?:0{16}(?:FFFF0000|0000FFFF))?(\S+)(?: \S+){4} +(\d+) +\d+ [1-9]/gm;

export class LocalPeers {
  readonly #tables: readonly string[];
  /** A scan takes milliseconds, so the connections that arrive during one share the next. */
  #next: { readonly owners: Owners; readonly scanned: Promise<void> } | undefined;
  #last: Promise<void> = Promise.resolve();

  constructor(tables: readonly string[] = ["/proc/net/tcp", "/proc/net/tcp6"]) {
    this.#tables = tables;
  }

  /** Never fails. */
  async isSameUser({ localAddress, localPort, remoteAddress, remotePort }: Endpoints): Promise<boolean> {
    const [client, server] = [endpointOf(remoteAddress, remotePort), endpointOf(localAddress, localPort)];
    if (client === undefined || server === undefined) return false;
    const key = `${client} ${server}`;
    const { owners, scanned } = (this.#next ??= this.#schedule());
    owners.set(key, undefined);
    await scanned;
    const owner = owners.get(key);
    return owner !== undefined && owner === process.geteuid?.();
  }

  #schedule(): { readonly owners: Owners; readonly scanned: Promise<void> } {
    const owners: Owners = new Map();
    this.#last = this.#last.then(async () => {
      this.#next = undefined;
      let missing = owners.size;
      for (let scan = 0; scan < SCANS_MAX; scan++)
        for (const table of this.#tables) if (missing > 0) missing = await findIn(table, owners, missing);
    });
    return { owners, scanned: this.#last };
  }
}

/** Reads the table until no owner is missing. Returns how many still are. */
async function findIn(table: string, owners: Owners, missing: number): Promise<number> {
  let file: FileHandle | undefined;
  try {
    file = await open(table);
    const buffer = Buffer.allocUnsafe(16_384);
    for (let rest = ""; missing > 0;) {
      const { bytesRead } = await file.read(buffer);
      if (bytesRead === 0) break;
      const text = rest + buffer.toString("latin1", 0, bytesRead);
      const end = text.lastIndexOf("\n") + 1;
      rest = text.slice(end);
      for (const [, local, remote, user] of text.slice(0, end).matchAll(LINE)) {
        const key = `${local} ${remote}`;
        if (!owners.has(key) || owners.get(key) !== undefined) continue;
        owners.set(key, Number(user));
        missing--;
      }
    }
  } catch {
    // local-peers/proof-or-foreign
  }
  await file?.close().catch(() => undefined);
  return missing;
}

/** The tables print an address as 32-bit words in the machine's byte order. Undefined: it is not on loopback. */
function endpointOf(address: string | undefined, port: number | undefined): string | undefined {
  const ip = address?.replace(/^::ffff:/, "") ?? "";
  const bytes = isIPv4(ip) ? ip.split(".").map(Number) : ip === "::1" ? [...Array<number>(15).fill(0), 1] : undefined;
  if (bytes === undefined || port === undefined) return undefined;
  const hex = (value: number, digits: number): string => value.toString(16).toUpperCase().padStart(digits, "0");
  return `${Array.from(new Uint32Array(Uint8Array.from(bytes).buffer), (word) => hex(word, 8)).join("")}:${hex(port, 4)}`;
}
