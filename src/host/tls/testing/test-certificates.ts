/** A CA and certificate directories for tests. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { PRIVATE_MODE, replaceFile } from "../../private-file.ts";
import { Authority, LOOPBACK_HOSTS } from "../authority.ts";
import { DAY_MS, type KeyPair } from "../certificate.ts";

export class TestAuthority {
  readonly #authority = Authority.create({ nowMs: Date.now() - 10 * DAY_MS });
  readonly ca: string = this.#authority.pair.cert;

  /** Valid for two days from `startsInDays`. */
  node(nodeId: number, startsInDays = 0, hosts: readonly string[] = LOOPBACK_HOSTS): KeyPair {
    const subject = { type: "node", node: { cluster: "althing", nodeId }, hosts } as const;
    return this.#authority.issue(subject, { days: 2, nowMs: Date.now() + startsInDays * DAY_MS });
  }

  user(name: string, startsInDays = 0): KeyPair {
    return this.#authority.issue({ type: "user", name }, { days: 2, nowMs: Date.now() + startsInDays * DAY_MS });
  }
}

export class CertsDirectories {
  readonly root: string = mkdtempSync(path.join(tmpdir(), "althing-certs-"));

  /** Writes or replaces the given files of a `certsDir`, and returns its path. */
  write(name: string, { ca, cert, key }: Partial<KeyPair & { readonly ca: string }>): string {
    const directory = path.join(this.root, name);
    mkdirSync(directory, { recursive: true });
    for (const [file, pem] of Object.entries({ "ca.crt": ca, "tls.crt": cert, "tls.key": key }))
      if (pem !== undefined) replaceFile(path.join(directory, file), pem, PRIVATE_MODE);
    return directory;
  }

  remove(): void {
    rmSync(this.root, { recursive: true });
  }
}
