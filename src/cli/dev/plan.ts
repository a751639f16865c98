/**
 * The ports of a local cluster, and the flags for each node's process. Node i has the public port `port + 10 (i - 1)`;
 * its peer port is one higher. Its data directory is `node-i` in the cluster's directory.
 */
import path from "node:path";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { shellWord } from "../../base/shell-word.ts";
import { DEFAULT_DIRECTORY } from "../../client/client-profile.ts";
import { memberQuorums } from "../../consensus/quorum/member-quorums.ts";
import { formatQuorums, parseQuorums } from "../../consensus/quorum/spec-text.ts";
import { CliFailure } from "../failure.ts";
import { hint, hintDirectory } from "../invocation.ts";
import type { Profile, ProfileNode } from "../profile.ts";

export const HOST = "127.0.0.1";
const PORT_STEP = 10;

export interface ClusterPlan {
  /** An absolute path. */
  readonly directory: string;
  readonly consensus: string;
  /** The initial quorums of the cluster; undefined: majorities. */
  readonly quorums?: string;
  /** Undefined: the default name. */
  readonly cluster?: string;
  readonly nodes: readonly ProfileNode[];
}

export interface PlanOptions {
  readonly directory: string;
  /** Undefined: as many as the data directory has, else three. */
  readonly nodes: number | undefined;
  /** Undefined: the ports of the data directory, else from 7400. */
  readonly port: number | undefined;
  readonly consensus: string | undefined;
  readonly quorums?: string | undefined;
}

const DEFAULTS = { nodes: 3, port: 7400, consensus: "raft" };

/** Combines the flags with what the directory already holds. A contradiction is a conflict. */
export function planCluster(options: PlanOptions, existing: Profile | undefined): ClusterPlan {
  const directory = path.resolve(options.directory);
  const count = options.nodes ?? existing?.nodes.length ?? DEFAULTS.nodes;
  if (existing !== undefined && existing.nodes.length !== count) {
    const stored = existing.nodes.length;
    throw new CliFailure("conflict", `Cannot start ${count} nodes: ${directory} holds a cluster of ${stored}`, {
      next: `${hint(`dev${dirFlag(directory)} --nodes ${stored}`)}, or another --dir`,
    });
  }
  const consensus = options.consensus ?? existing?.consensus ?? DEFAULTS.consensus;
  if (existing !== undefined && existing.consensus !== consensus) {
    const stored = existing.consensus;
    throw new CliFailure("conflict", `Cannot start with ${consensus}: ${directory} holds a cluster of ${stored}`, {
      next: `${hint(`dev${dirFlag(directory)} --consensus ${stored}`)}, or another --dir`,
    });
  }
  const stored = existing?.nodes[0]?.port;
  if (stored !== undefined && options.port !== undefined && options.port !== stored) {
    const message = `Cannot use --port ${options.port}: the cluster in ${directory} was created with port ${stored}`;
    throw new CliFailure("conflict", message, { next: "omit --port, or choose another --dir" });
  }
  const port = options.port ?? stored ?? DEFAULTS.port;
  const highest = port + PORT_STEP * (count - 1) + 1;
  if (highest > 65_535) {
    throw new CliFailure("usage", `Cannot use --port ${port}: ${count} nodes need ports up to ${highest}`, {
      next: `choose a port up to ${65_535 - PORT_STEP * (count - 1) - 1}`,
    });
  }
  const nodes = Array.from({ length: count }, (_, i): ProfileNode => {
    const id = i + 1;
    return {
      id,
      name: `node-${id}`,
      port: port + PORT_STEP * i,
      peerPort: port + PORT_STEP * i + 1,
      dir: `node-${id}`,
    };
  });
  const quorums = plannedQuorums(options, existing, { directory, consensus, ids: nodes.map(({ id }) => nodeId(id)) });
  return { directory, consensus, nodes, ...quorums, ...clusterOf(existing) };
}

/** Quorums are set when the cluster is created. Later only its members can change them (`member quorums`). */
function plannedQuorums(
  options: PlanOptions,
  existing: Profile | undefined,
  plan: { readonly directory: string; readonly consensus: string; readonly ids: readonly NodeId[] },
): { readonly quorums?: string } {
  const { directory, consensus, ids } = plan;
  const text = options.quorums ?? existing?.quorums;
  if (text === undefined) return {};
  const spec = parseQuorums(text);
  const requested = formatQuorums(spec);
  if (existing !== undefined && (existing.quorums ?? "majority") !== requested) {
    const stored = existing.quorums ?? "majority";
    throw new CliFailure(
      "conflict",
      `Cannot start with quorums ${requested}: ${directory} was created with ${stored}`,
      {
        next: `${hint(`member quorums ${requested}`)} while it runs, or another --dir`,
      },
    );
  }
  if (spec.type === "majority") return {};
  if (consensus !== "paxos") {
    const message = `Cannot use the quorums ${requested} with ${consensus}: only Paxos supports non-majority quorums`;
    throw new CliFailure("usage", message, { next: "add --consensus paxos" });
  }
  const verdict = memberQuorums(spec, ids);
  if (verdict.type === "rejected")
    throw new CliFailure("usage", `Cannot use the quorums ${requested}: ${verdict.fault.why}`);
  return { quorums: requested };
}

function clusterOf(from: { readonly cluster?: string } | undefined): { readonly cluster?: string } {
  return from?.cluster === undefined ? {} : { cluster: from.cluster };
}

export function profileOf(plan: ClusterPlan): Profile {
  return {
    version: 1,
    consensus: plan.consensus,
    ...(plan.quorums === undefined ? {} : { quorums: plan.quorums }),
    ...clusterOf(plan),
    endpoints: plan.nodes.map((node) => endpointOf(node)),
    nodes: plan.nodes,
  };
}

/** The `--dir` flag for a hint; empty if the command finds the directory by default. */
export function dirFlag(directory: string): string {
  return directory === path.join(hintDirectory(), DEFAULT_DIRECTORY) ? "" : ` --dir ${shellWord(directory)}`;
}

export function endpointOf(node: ProfileNode): string {
  return `http://${HOST}:${node.port}`;
}

/** The same port with TLS, for requests that carry the administrator's token. */
export function secureEndpointOf(node: ProfileNode): string {
  return `https://${HOST}:${node.port}`;
}

export function directoryOf(plan: ClusterPlan, node: ProfileNode): string {
  return path.join(plan.directory, node.dir);
}

/** The flags of `althing node` for one node of the plan. */
export function nodeFlags(plan: ClusterPlan, node: ProfileNode): readonly string[] {
  const cluster = plan.nodes.map((peer) => `${peer.id}=${HOST}:${peer.peerPort}`).join(",");
  return [
    "node",
    "--json",
    "--exit-with-parent",
    ...["--id", String(node.id)],
    ...["--name", node.name],
    ...["--dir", directoryOf(plan, node)],
    ...["--listen", `${HOST}:${node.port}`],
    ...["--peer-listen", `${HOST}:${node.peerPort}`],
    ...["--initial-cluster", cluster],
    ...["--consensus", plan.consensus],
    ...(plan.quorums === undefined ? [] : ["--quorums", plan.quorums]),
    ...(plan.cluster === undefined ? [] : ["--cluster", plan.cluster]),
  ];
}
