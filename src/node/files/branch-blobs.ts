/**
 * Keeps the blobs that branches need. All keyspaces share the blobs of the cluster, and each has its own references.
 * Leaves  the time between choosing a branch's snapshot and listing the branch to `fs/upkeep/file-history.ts`.
 * Source  design/files.md#branches.
 *
 * branch-blob/audit-only. While a branch exists, only an audit deletes a blob that had a reference.
 * branch-blob/every-keyspace. An audit scans `main` and then every branch. If one is unreadable, it deletes nothing.
 * branch-blob/listed-after-holds. A node lists the branches after it has read the holds. A branch is listed before its
 *     hold ends, so the node finds one or the other.
 * branch-blob/revival. Only a new branch can reference a blob that a scan has found no reference to, and not one that
 *     is forked from `main` after that scan's snapshot. Any other new branch voids what the audits have found.
 *
 * Example for branch-blob/revival: an audit has scanned main, and the branch a. Before it reaches b, a client branches
 * c from b, and deletes a file in b. No scan has seen the file's blobs, but c needs them.
 */
import type { Database } from "../../database/database.ts";
import { forLongReads } from "../../database/long-reads.ts";
import { jsonValues } from "../../database/value-codec.ts";
import type { Extent } from "../../fs/contents/content-store.ts";
import type { SharedWithBranches } from "../../fs/contents/releases.ts";
import { endJoinedSessions, fenceSession } from "../../fs/contents/sessions.ts";
import type { PlannedBucket } from "../../fs/erasure/erasure-plan.ts";
import type { BucketPolicy } from "../../fs/erasure/shard-nodes.ts";
import { codedBuckets } from "../../fs/objects/bucket-references.ts";
import { references } from "../../fs/objects/references.ts";
import { ExclusiveBlobs } from "../../fs/upkeep/exclusive-blobs.ts";
import { type FileHistory, newTimestamp } from "../../fs/upkeep/file-history.ts";
import type { AuditedBranches } from "../../fs/upkeep/upkeep.ts";
import type { BranchId } from "../../keyspace/tablet-descriptor.ts";
import type { Ports } from "../../ports/ports.ts";
import { type Branches, type BranchKeyspace, MAIN_NAME } from "../branches/branch.ts";

export interface BranchBlobsOptions {
  readonly branches: Pick<Branches, "list" | "byId" | "refresh" | "onChange" | "keyspaceOf">;
  readonly history: Pick<FileHistory, "raise">;
  readonly holds: () => Promise<readonly string[]>;
  /** That of `main`. */
  readonly database: Database;
  readonly ports: Pick<Ports, "clock" | "random">;
  readonly blobBytes: number;
}

/** Methods fail as transactions do. */
export class BranchBlobs implements SharedWithBranches, AuditedBranches {
  deletions = 0;
  revivals = 0;
  /** As of the last complete scan. */
  exclusiveBytes: ReadonlyMap<BranchId, number> = new Map();
  readonly close: () => void;
  readonly #options: BranchBlobsOptions;
  #known: ReadonlySet<BranchId> = new Set();
  /** Not before the snapshot of the last scan of `main`. */
  #mainScannedAt = 0;
  /** `revivals` when the last scan listed the branches. */
  #scannedRevivals = 0;

  constructor(options: BranchBlobsOptions) {
    this.#options = options;
    this.close = options.branches.onChange(() => this.#noteChanges());
    this.#noteChanges();
  }

  #noteChanges(): void {
    const all = this.#options.branches.list();
    const ids = new Set(all.map(({ id }) => id));
    for (const { id, parent, at } of all)
      if (!this.#known.has(id) && (parent !== MAIN_NAME || at <= this.#mainScannedAt)) this.revivals++;
    this.deletions += this.#known.difference(ids).size;
    this.#known = ids;
  }

  async #refresh(): Promise<void> {
    await this.#options.branches.refresh();
    this.#noteChanges();
  }

  get hasBranches(): boolean {
    return this.#known.size > 0;
  }

  async holdsBeforeDeletion(unreferencedMs: number): Promise<readonly string[]> {
    await this.#options.history.raise(unreferencedMs); // file-history/horizon
    const holds = await this.#options.holds();
    await this.#refresh(); // branch-blob/listed-after-holds
    return holds;
  }

  get isScanCurrent(): boolean {
    return this.revivals === this.#scannedRevivals; // branch-blob/revival
  }

  /** branch-blob/every-keyspace. As blob-audit/past-failure, it lists what it can before it fails. */
  async *references(): AsyncGenerator<readonly Extent[], void, undefined> {
    const { database, branches, ports } = this.#options;
    const failures: unknown[] = [];
    const exclusive = this.hasBranches ? new ExclusiveBlobs<BranchId>(this.#options.blobBytes) : undefined;
    let scannedAt: number | undefined;
    try {
      for await (const page of references(forLongReads(database, ports), ports.clock)) {
        this.#mainScannedAt = scannedAt ??= await newTimestamp(database);
        exclusive?.add(undefined, page);
        yield page;
      }
    } catch (error) {
      failures.push(error);
    }
    await this.#refresh();
    this.#scannedRevivals = this.revivals;
    for (const id of this.#known) {
      try {
        const branch = this.#databaseOf(id);
        await endJoinedSessions(branch, database);
        for await (const page of references(forLongReads(branch, ports), ports.clock)) {
          exclusive?.add(id, page);
          yield page;
        }
      } catch (error) {
        if (branches.byId(id) !== undefined) failures.push(error);
      }
    }
    if (failures.length > 0) throw failures[0];
    this.exclusiveBytes = exclusive?.bytesByBranch() ?? new Map();
  }

  /** blob-session/fence, in every keyspace. */
  async fence(session: number): Promise<void> {
    await fenceSession(this.#options.database, session);
    await this.#forEach((branch) => fenceSession(branch, session));
  }

  /** The buckets of all branches that are erasure-coded in `main`. */
  async codedBuckets(policies: readonly BucketPolicy[]): Promise<readonly PlannedBucket[]> {
    const buckets: PlannedBucket[] = [];
    await this.#forEach(async (branch) => {
      buckets.push(...(await codedBuckets(forLongReads(branch, this.#options.ports), policies)));
    });
    return buckets;
  }

  async #forEach(work: (branch: Database) => Promise<void>): Promise<void> {
    for (const id of this.#known) {
      try {
        await work(this.#databaseOf(id));
      } catch (error) {
        if (this.#options.branches.byId(id) !== undefined) throw error;
      }
    }
  }

  #databaseOf(id: BranchId): Database {
    return fileRows(this.#options.branches.keyspaceOf(id));
  }
}

export const fileRows = ({ database }: Pick<BranchKeyspace, "database">): Database =>
  database.withValues(jsonValues, "reserved");
