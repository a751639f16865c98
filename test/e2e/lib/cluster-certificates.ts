/** A CA for a test cluster, with files for its nodes and clients. They are deleted at exit. */
import { join } from "node:path";
import { LOOPBACK_HOSTS } from "../../../src/host/tls/authority.ts";
import { CertsDirectories, TestAuthority } from "../../../src/host/tls/testing/test-certificates.ts";
import { atExit } from "./at-exit.ts";

export class ClusterCertificates {
  readonly #authority = new TestAuthority();
  readonly #directories = new CertsDirectories();
  readonly caFile: string = join(this.#directories.write("ca", { ca: this.#authority.ca }), "ca.crt");

  constructor() {
    atExit(() => this.#directories.remove());
  }

  /** Returns the node's `certsDir`. */
  node(id: number, host = "127.0.0.1"): string {
    const pair = this.#authority.node(id, 0, [...new Set([...LOOPBACK_HOSTS, host])]);
    return this.#directories.write(`node-${id}`, { ca: this.#authority.ca, ...pair });
  }

  user(name: string): { readonly certFile: string; readonly keyFile: string } {
    const directory = this.#directories.write(`user-${name}`, this.#authority.user(name));
    return { certFile: join(directory, "tls.crt"), keyFile: join(directory, "tls.key") };
  }
}
