/**
 * Althing as a test cluster.
 * As in production, each node is a process of `althing node`, so that one can be killed alone.
 */

import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { CLI } from "../../../src/cli/testing/run-cli.ts";
import { nodeV8Flags } from "../../../src/cli/v8-flags.ts";
import { accessEnvironment } from "./admin-token.ts";
import type { ClusterSpec, NodePlan } from "./cluster.ts";
import type { ClusterCertificates } from "./cluster-certificates.ts";
import type { NodeCommand } from "./node-process.ts";

const root = join(dirname(fileURLToPath(import.meta.url)), "..", "..", "..");

/** The bundled command of a built checkout. */
export const builtCommand = (checkout: string): string => join(checkout, "dist", "bundle", "main.js");

/** The V8 flags of a node. Release 0.1.0 has its own in its shebang line. */
export const v8FlagsOf = (program: string): readonly string[] =>
  /^#!.*/.exec(readFileSync(program, "utf8"))?.[0].match(/--\S+/g) ?? nodeV8Flags;

const built = builtCommand(root);

/** The program of the tests, or with `preferBuilt` the bundle if it exists. */
function althingProgram(options: { readonly preferBuilt: boolean }): string {
  return options.preferBuilt && existsSync(built) ? built : CLI;
}

/** A spec that runs the program of the tests, the bundle, or that of another `build`. Every node gets the flags. */
export function althingSpec(
  options: {
    readonly preferBuilt?: boolean;
    readonly build?: string | undefined;
    readonly flags?: readonly string[];
    /** Further flags for single nodes. */
    readonly flagsOf?: ((node: number) => readonly string[]) | undefined;
    /** With these, the nodes accept TLS in addition to plaintext. */
    readonly certificates?: ClusterCertificates | undefined;
  } = {},
): ClusterSpec {
  const { build, preferBuilt = false } = options;
  const program = build === undefined ? althingProgram({ preferBuilt }) : builtCommand(build);
  return {
    name: "althing",
    command(self, all, peerAddress) {
      const members = all.map((to) => {
        const peer = to === self ? `${to.host}:${to.peerPort}` : peerAddress(to);
        return `${to.id}=${peer}@${to.host}:${to.clientPort}`;
      });
      const tls =
        options.certificates === undefined ? [] : ["--certs-dir", options.certificates.node(self.id, self.host)];
      const flags = [...(options.flags ?? []), ...(options.flagsOf?.(self.id) ?? [])];
      return nodeCommand(program, self, ["--initial-cluster", members.join(","), ...tls, ...flags]);
    },
    version() {
      // Our own file.
      const parsed = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { readonly version: string };
      return parsed.version;
    },
  };
}

/** The command for a node that was added to a running cluster as `plan.id`. Its directory must be empty. */
export function althingJoin(plan: NodePlan): NodeCommand {
  return nodeCommand(althingProgram({ preferBuilt: false }), plan, ["--join"]);
}

function nodeCommand(program: string, self: NodePlan, more: readonly string[]): NodeCommand {
  const flags: Readonly<Record<string, string>> = {
    id: String(self.id),
    name: `node-${self.id}`,
    dir: join(self.folder, "data"),
    listen: `${self.host}:${self.clientPort}`,
    "peer-listen": `${self.host}:${self.peerPort}`,
  };
  const beyondLoopback = self.host.startsWith("127.") ? [] : ["--insecure"];
  const args = Object.entries(flags).flatMap(([flag, value]) => [`--${flag}`, value]);
  return {
    file: process.execPath,
    args: [...v8FlagsOf(program), program, "node", "--json", "--exit-with-parent", ...args, ...beyondLoopback, ...more],
    env: accessEnvironment(self.host),
  };
}

/**
 * A cluster for torture tests. Checkpoints, trimmed logs, new segments and snapshots for slow nodes come every second
 * instead of every half minute, so that faults hit them. The nodes log everything.
 */
export function tortureSpec(): ClusterSpec {
  return althingSpec({ flags: ["--config", fileURLToPath(new URL("torture-node.json", import.meta.url))] });
}
