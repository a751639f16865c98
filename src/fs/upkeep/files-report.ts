/**
 * The replication report for operators: whether all files are fully replicated, and whether a node may leave.
 *
 * blob-upkeep/safe-removal. A node may leave only if it has no blobs, or if it owns no slot and every owner has audited
 *     its disk under the current slot table and lacks nothing. This includes the owners of shards. A node that
 *     responds must also have handed over its own copies (blob-upkeep/unsettled-handover, blob-upkeep/held-handover),
 *     and its shards while a backup holds the blobs (`held-repair.ts`). The only owner of a slot never leaves, even if
 *     it is empty: a blob that is written during the removal would be lost. With one copy of each blob, a node with a
 *     failed or unmounted disk stays too, because no other node accepts that disk.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { BLOB_SLOTS, type BlobPlacement } from "../contents/blob-nodes.ts";
import type { ErasurePolicies } from "../erasure/erasure-policies.ts";
import type { FilesReport, NodeCopies, UpkeepNodes } from "./upkeep-nodes.ts";

export interface FilesReporterOptions {
  readonly nodes: Pick<UpkeepNodes, "state">;
  readonly placement: BlobPlacement & { readonly version: number; mayHaveBlobs(node: NodeId): boolean };
  /** 0: there are no files with blobs. */
  readonly sessionCount: () => Promise<number>;
  /** The backups that hold the blobs. */
  readonly holds: () => Promise<readonly string[]>;
  readonly erasure?: Pick<ErasurePolicies, "report" | "shardNodes">;
}

export class FilesReporter {
  readonly #options: FilesReporterOptions;

  constructor(options: FilesReporterOptions) {
    this.#options = options;
  }

  async report(): Promise<FilesReport> {
    const { placement } = this.#options;
    const hasFiles = placement.version > 0 && (await this.#options.sessionCount()) > 0;
    const nodes = await this.#statesOf(placement.allNodes);
    const problems = hasFiles ? nodes.flatMap((one) => problemsOf(one, placement.version)) : [];
    const erasure = placement.version === 0 ? [] : ((await this.#options.erasure?.report()) ?? []);
    for (const { bucket, problem } of erasure)
      if (problem !== undefined) problems.push(`bucket ${bucket}: ${problem}; add nodes, or change its policy`);
    return { healthy: problems.length === 0, nodes, erasure, problems };
  }

  /** blob-upkeep/safe-removal. Fails with MEMBERSHIP_REJECTED. */
  async checkRemovable(leaving: NodeId): Promise<void> {
    const { placement, sessionCount, holds, erasure } = this.#options;
    if (placement.version === 0 || !placement.mayHaveBlobs(leaving)) return;
    const rejection = (why: string): AlthingError =>
      new AlthingError("MEMBERSHIP_REJECTED", `Cannot remove node ${leaving}: ${why}`);
    const slotOwners = Array.from({ length: BLOB_SLOTS }, (_, slot) => placement.owners(slot));
    if (slotOwners.some((ids) => ids.length === 1 && ids[0] === leaving))
      throw rejection(
        `it gets the only copy of some new files; run \`althing member drain ${leaving}\` once, and try again`,
      );
    if ((await sessionCount()) === 0) return;
    const [own] = await this.#statesOf([leaving]);
    if (placement.copiesNeeded === 1 && (own?.state?.absentDisks ?? 0) > 0) {
      const next = "bring it back, or remove it from `blobDirs` and restart the node";
      throw rejection(`a disk that has failed or is not mounted may have the only copies of files; ${next}`);
    }
    if (own?.state?.blobs === 0) return;
    const owners = new Set(slotOwners.flat());
    for (const node of (await erasure?.shardNodes()) ?? []) owners.add(node);
    if (owners.has(leaving)) {
      throw rejection(
        `it has parts of files; run \`althing member drain ${leaving}\` once, and try again until they have moved`,
      );
    }
    for (const { node, state } of await this.#statesOf(placement.allNodes.filter((id) => owners.has(id)))) {
      if (state === undefined) throw rejection(`node ${node} does not say whether it has copies of all its files`);
      if (state.lost > 0 && state.missing + state.damaged > 0) {
        const next = "`althing fs doctor` counts them; first delete or replace these files";
        throw rejection(`node ${node} cannot repair parts of files that have no intact copy; ${next}`);
      }
      if (state.auditedVersion !== placement.version || state.missing + state.damaged > 0) {
        const start = own?.state === undefined ? `start node ${leaving} if it has the only copies, or ` : "";
        const next = `${start}try again in a few minutes; \`althing fs doctor\` shows the progress`;
        throw rejection(
          `node ${node} is still getting copies of files, and may need those of node ${leaving}; ${next}`,
        );
      }
    }
    if (own?.state === undefined || owners.size < placement.copiesNeeded) return; // its copies cannot move
    const { auditedVersion, surplus, converting } = own.state;
    const hasCopies = auditedVersion !== placement.version || surplus > 0;
    if ((hasCopies || converting > 0) && (await holds()).length > 0)
      throw rejection(
        "it is still moving contents that the next backup may need; try again in a few minutes, or after that backup",
      );
    const next = "try again in a few minutes; if its disk is too full for that, stop the node first";
    if (hasCopies) throw rejection(`it is still moving its copies of files to other nodes; ${next}`);
  }

  #statesOf(nodes: readonly NodeId[]): Promise<readonly NodeCopies[]> {
    const states = nodes.map(async (node): Promise<NodeCopies> => {
      try {
        return { node, state: await this.#options.nodes.state(node) };
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        return { node, state: undefined };
      }
    });
    return Promise.all(states);
  }
}

function problemsOf({ node, state }: NodeCopies, version: number): readonly string[] {
  if (state === undefined) return [`node ${node} is unreachable; its files are read from other nodes`];
  const problems: string[] = [];
  if (state.lost > 0)
    problems.push(`node ${node}: parts of files without an intact copy: ${state.lost}; restore from a backup`);
  if (state.damaged > 0) problems.push(`node ${node}: damaged copies awaiting repair: ${state.damaged}`);
  if (state.missing > 0) problems.push(`node ${node}: missing copies that are being fetched: ${state.missing}`);
  if (state.surplus > 0) problems.push(`node ${node}: copies that move to other nodes: ${state.surplus}`);
  if (state.auditedVersion !== version) problems.push(`node ${node} has not checked its copies yet`);
  return problems;
}
