/**
 * The jobs of a cluster, as one principal may use them (design/transactions.md#reserved-rows).
 * Leaves  the required permissions to `job-permissions.ts`, and its rows to `mapreduce/cluster/job-store.ts`.
 *
 * job-access/recorded-submitter. The node, and not the client, supplies the submitter that a job runs as.
 * job-access/by-queue. Reading and canceling a job need that permission on its queue. A user who may submit to the
 *     queue can read and cancel their own jobs.
 * job-access/saga-ids. Only a worker of a namespace can upload or submit a job with an id that `ctx.job` uses there. A
 *     reader of a run can compute the ids of its jobs, and the run would take the result of that reader's job for its
 *     own. The ids of release 0.1.0 name no namespace, so any worker can use them.
 * job-access/bounded-uploads. A user has a limited number of uploads, and only in directories that this user may
 *     delete, also under the bucket's policy. An upload needs no queue, because local jobs have one too.
 */
import type { Authorizer } from "../access/authorizer.ts";
import { CLUSTER, type Principal } from "../access/principal.ts";
import { AlthingError } from "../base/errors.ts";
import type { Database } from "../database/database.ts";
import type { Confinement } from "../host/job-sandbox.ts";
import { type JobHeader, type JobView, outputOf, queueOf } from "../mapreduce/cluster/job-rows.ts";
import { ABANDONED_MS, JobStore, unknownJob } from "../mapreduce/cluster/job-store.ts";
import { isStagingOf } from "../mapreduce/cluster/row-schemas.ts";
import { jobIdSuffixOf, suffixOfJobId } from "../saga/job-ids.ts";
import { namespacesIn } from "../saga/journals/journal-rows.ts";
import { denialOf, missingOf, needsNetwork, stagingPermission, taskPermissions } from "./job-permissions.ts";
import { allowsNamespace } from "./saga-access.ts";
import { UserQuota } from "./user-quota.ts";

export interface JobAccessOptions {
  readonly db: Database;
  readonly access: Authorizer;
  /** Absent if this node runs no jobs. */
  readonly confinement?: (() => Promise<Confinement>) | undefined;
  /** As in `JobSite`. */
  readonly hasGuestAccess: boolean;
}

/** The uploads of one user. */
const UPLOADS_MAX = 100;
/** The headers of a request have at most 16 KiB. */
const TOKEN_CHARS_MAX = 12_000;
const SUBMIT = "submit the job";

/** Methods fail as those of `JobStore` do, and with ACCESS_DENIED. */
export class JobAccess {
  readonly store: JobStore;
  readonly #db: Database;
  readonly #access: Authorizer;
  readonly #confinement: JobAccessOptions["confinement"];
  readonly #hasGuestAccess: boolean;
  readonly #uploads: UserQuota;

  constructor({ db, access, confinement, hasGuestAccess }: JobAccessOptions) {
    this.#uploads = new UserQuota(UPLOADS_MAX);
    this.store = new JobStore(db);
    this.#db = db;
    this.#access = access;
    this.#confinement = confinement;
    this.#hasGuestAccess = hasGuestAccess;
  }

  /** job-access/bounded-uploads. The nodes remove the directory. `checkPolicy` throws if the principal must not. */
  async beginUpload(
    principal: Principal,
    { id, staging }: Pick<JobHeader, "id" | "staging">,
    checkPolicy: () => Promise<void>,
  ): Promise<void> {
    checkStaging(id, staging);
    await this.#requireStaging(principal, staging);
    await this.#requireId(principal, id);
    await this.requireUpload(principal, id);
    await checkPolicy();
    const { user } = principal;
    const stored = () => this.#countOtherUploads(user, id);
    const next = "retry when a job has ended; the uploads of interrupted jobs count for an hour";
    await this.#uploads.within({ user, stored, operation: "begin the upload", next }, () =>
      this.store.beginUpload({ id, staging, createdMs: Date.now() }, user),
    );
  }

  /**
   * At the limit, deletes the row of an abandoned upload, and leaves its directory. Only a worker removes both, and
   * none may start: the nodes may have no job slots, and this user cannot submit a job without an upload.
   */
  async #countOtherUploads(user: string, id: string): Promise<number> {
    const others = (await this.store.uploadsOf(user)).filter((other) => other.id !== id);
    const oldest = others.length < UPLOADS_MAX ? undefined : others[0];
    if (oldest === undefined || oldest.createdMs >= Date.now() - ABANDONED_MS) return others.length;
    await this.store.deleteUpload(oldest.id);
    return others.length - 1;
  }

  /** Succeeds if there is no such upload. */
  async requireUpload(principal: Principal, id: string): Promise<void> {
    const staging = await this.store.stagingOf(id);
    if (staging !== undefined) await this.#requireStaging(principal, staging);
  }

  /** `given` has the schema of a job row. Safe to retry. */
  async submit(principal: Principal, given: JobHeader, s3: string | undefined): Promise<void> {
    const access = this.#access;
    checkStaging(given.id, given.staging);
    const confinement = await this.#confinement?.();
    const site = { confinement, hasGuestAccess: this.#hasGuestAccess, operation: SUBMIT };
    const denial = await denialOf(access, principal, given, site);
    if (denial !== undefined) throw denial;
    await this.#requireId(principal, given.id);
    if (access.issueToken(principal, { ttlMs: 0, permissions: taskPermissions(given) }).length > TOKEN_CHARS_MAX) {
      const reason = "it reads too many buckets or key ranges; name fewer inputs";
      throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${SUBMIT}: ${reason}`);
    }
    const network = needsNetwork(given);
    // job-access/recorded-submitter
    const submitter = { submitter: principal.user, delegation: access.delegate(principal).toBase64() };
    const header = { ...given, ...submitter, submitterId: access.ownerOf(principal), network, createdMs: Date.now() };
    const details = { queue: queueOf(header), network, output: outputOf(header), program: header.programHash };
    const event = { category: "admin", action: "job.submit", target: header.id, details } as const;
    await access.audited(principal, event, () => this.store.submit(header, s3));
  }

  /** Fails with NOT_FOUND. */
  async view(principal: Principal, id: string): Promise<JobView> {
    return withoutDelegation(await this.#require(principal, "read", id));
  }

  /** The first `limit` readable jobs, in the order of `JobStore.list`. */
  async list(principal: Principal, limit: number): Promise<readonly JobView[]> {
    const access = this.#access;
    await access.whenCurrent(principal, access.allowPart(principal, "queue", {}));
    if (!access.allowPart(principal, "queue", {}))
      throw access.denial(principal, "list the jobs", ["read", { type: "queue", name: queueOf({}) }]);
    const jobs = await this.store.list(limit, (header) => this.#allows(principal, "read", header));
    return jobs.map(withoutDelegation);
  }

  async cancel(principal: Principal, id: string): Promise<void> {
    await this.#require(principal, "cancel", id);
    const event = { category: "admin", action: "job.cancel", target: id } as const;
    await this.#access.audited(principal, event, () => this.store.cancel(id));
  }

  /** Map output is derived from the inputs, so it is only for the job's own tasks, its submitter, and backups. */
  async requireMapOutput(principal: Principal, id: string): Promise<void> {
    const access = this.#access;
    if (access.allow(principal, "backup", CLUSTER)) return;
    const header = (await this.store.view(id))?.header;
    const isOwn = header !== undefined && header.submitterId === access.ownerOf(principal);
    if (isOwn && missingOf(access, principal, [stagingPermission(header.staging)]) === undefined) return;
    throw access.denial(principal, "read a run", "only the tasks of a job may read its map output");
  }

  async #require(principal: Principal, action: "read" | "cancel", id: string): Promise<JobView> {
    const view = await this.store.view(id);
    if (view === undefined) throw unknownJob(id);
    await this.#access.whenCurrent(principal, this.#allows(principal, action, view.header));
    if (this.#allows(principal, action, view.header)) return view;
    const queue = { type: "queue", name: queueOf(view.header) } as const;
    throw this.#access.denial(principal, `${action} the job ${id}`, [action, queue]);
  }

  /** job-access/by-queue */
  #allows(principal: Principal, action: "read" | "cancel", header: JobHeader): boolean {
    const queue = { type: "queue", name: queueOf(header) } as const;
    if (this.#access.allow(principal, action, queue)) return true;
    return header.submitterId === this.#access.ownerOf(principal) && this.#access.allow(principal, "submit", queue);
  }

  /** job-access/saga-ids */
  async #requireId(principal: Principal, id: string): Promise<void> {
    const [access, suffix] = [this.#access, suffixOfJobId(id)];
    if (suffix === undefined || access.isAdministrator(principal)) return;
    if (access.allowPart(principal, "saga", { action: "work" })) {
      if (suffix === "") return;
      for await (const namespace of namespacesIn(this.#db))
        if (jobIdSuffixOf(namespace) === suffix && allowsNamespace(access, principal, "work", namespace)) return;
    }
    throw access.denial(principal, SUBMIT, "its id is reserved for the workers of a namespace of sagas");
  }

  async #requireStaging(principal: Principal, staging: string): Promise<void> {
    const missing = () => missingOf(this.#access, principal, [stagingPermission(staging)]);
    await this.#access.whenCurrent(principal, missing() === undefined);
    const found = missing();
    if (found !== undefined) throw this.#access.denial(principal, `use ${staging} for the job's files`, found);
  }
}

/** job-rows/safe-paths */
function checkStaging(id: string, staging: string): void {
  if (/^[a-z0-9]{1,64}$/.test(id) && isStagingOf(id, staging)) return;
  const reason =
    "its id must have 1 to 64 lowercase letters and digits, and its staging directory must be named after it";
  throw new AlthingError("REQUEST_INVALID", `Cannot ${SUBMIT}: ${reason}`);
}

function withoutDelegation({ header: { delegation: _, ...header }, ...view }: JobView): JobView {
  return { ...view, header };
}
