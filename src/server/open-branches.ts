/**
 * The branches whose services are open on this node.
 * Leaves  the services to `branch-services.ts`, and the records and tablets of branches to `node/branches/`.
 *
 * open-branches/on-demand. A branch that no client uses has no services. They open at the first request, and close,
 *     with all sessions, when the branch is reset, deleted or has expired.
 * open-branches/also-on-leader. The leader of the meta group delivers events. So it opens every branch that another
 *     node has open.
 */
import { BranchRoles } from "../access/branch-roles.ts";
import * as c from "../base/codec.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { Scope } from "../base/scope.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";
import { defineCall } from "../group/peers/typed-call.ts";
import { type BranchId, MAIN_BRANCH } from "../keyspace/tablet-descriptor.ts";
import { type Branch, type Branches, MAIN_NAME } from "../node/branches/branch.ts";
import type { NodeFiles } from "../node/files/node-files.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { QueryPeers } from "../sql/contract/activity.ts";
import { SqlError } from "../sql/sql-error.ts";
import { type BranchServices, openSql, type SharedParts, startServices, stopServices } from "./branch-services.ts";

export interface OpenBranchesOptions {
  readonly shared: SharedParts;
  readonly main: BranchServices;
  readonly branches: Branches;
  readonly files: NodeFiles;
  readonly calls: NodeCalls;
  readonly peersOf: (branch: BranchId) => QueryPeers;
}

interface Entry {
  readonly opening: Promise<BranchServices>;
  readonly scope: Scope;
  services?: BranchServices;
}

/** The name of a branch. */
const openCall = defineCall(CallService.openBranches, c.text, c.nothing);
const NO_ROLES = {};

export class OpenBranches {
  readonly #options: OpenBranchesOptions;
  readonly #entries = new Map<BranchId, Entry>();
  readonly #closings = new Set<Promise<void>>();
  /** The branches that the leader of this term has opened. */
  #announced = { term: -1, ids: new Set<BranchId>() };
  #announcer: BackgroundTask | undefined;
  readonly #stopWatching: () => void;
  #isClosed = false;

  constructor(options: OpenBranchesOptions) {
    this.#options = options;
    const { group } = options.shared.node;
    openCall.handle(options.calls, async (name) => {
      await this.open(name);
    });
    this.#stopWatching = group.onChange(() => {
      if (this.#entries.size > 0 && group.leader !== undefined && group.term !== this.#announced.term)
        this.#announcer?.wake();
    });
  }

  /** Undefined: it is not open on this node. */
  opened(id: BranchId): BranchServices | undefined {
    return id === MAIN_BRANCH ? this.#options.main : this.#entries.get(id)?.services;
  }

  /** Also for `main`. Fails with NOT_FOUND (`details.reason` is `no-such-branch`), CLOSED, and as `refresh` does. */
  open(name: string, generation?: string): BranchServices | Promise<BranchServices> {
    if (name === MAIN_NAME) return this.#options.main;
    const known = this.#options.branches.get(name);
    const isLive = known !== undefined && (known.expiresMs ?? Number.POSITIVE_INFINITY) > Date.now();
    const isMeant = isLive && (generation ?? known.generation) === known.generation; // branches/one-generation
    const services = isMeant ? this.#entries.get(known.id)?.services : undefined;
    return services?.keyspace.ended.aborted === false ? services : this.#find(name, generation);
  }

  refresh(): Promise<void> {
    return this.#options.branches.refresh();
  }

  async #find(name: string, generation: string | undefined): Promise<BranchServices> {
    for (;;) {
      const branch = await this.#options.branches.find(name, generation).catch((cause: unknown) => {
        if (!hasCode(cause, "NOT_FOUND") && !hasCode(cause, "REQUEST_INVALID")) throw cause;
        throw new AlthingError("NOT_FOUND", cause.message, {
          cause,
          details: { ...cause.details, reason: "no-such-branch" },
        });
      });
      if (this.#isClosed) throw new AlthingError("CLOSED", `Cannot open the branch ${name}: the node is closing`);
      try {
        const services = await (this.#entries.get(branch.id) ?? this.#add(branch)).opening;
        services.keyspace.ended.throwIfAborted();
        return services;
      } catch (error) {
        if (this.#options.branches.byId(branch.id) !== undefined) throw error; // otherwise it may have been reset
      }
    }
  }

  #add(branch: Branch): Entry {
    const scope = new Scope();
    const entry: Entry = { scope, opening: this.#start(branch, scope) };
    this.#entries.set(branch.id, entry);
    entry.opening.then(
      (services) => {
        entry.services = services;
        const { ended } = services.keyspace;
        if (ended.aborted) return this.#remove(branch.id);
        ended.addEventListener("abort", () => this.#remove(branch.id), { once: true });
        if (!this.#isClosed) (this.#announcer ??= this.#startAnnouncer()).wake();
      },
      () => this.#remove(branch.id), // the next request tries again
    );
    return entry;
  }

  async #start(branch: Branch, scope: Scope): Promise<BranchServices> {
    const { prepareBranch } = await import("../node/events/branch-opening.ts");
    const { shared, main, branches, files, peersOf } = this.#options;
    const { id, name } = branch;
    const keyspace = branches.keyspaceOf(id);
    const access = scope.own(main.access.inBranch(branch));
    const { objects, inodes } = scope.own(files.ofBranch(keyspace));
    const roles = new BranchRoles(main.roles, {
      read: () => branches.byId(id)?.roles ?? NO_ROLES,
      update: async (change) => {
        await branches.update(id, (now) => ({ roles: change(now.roles) }));
      },
    });
    const parts = { keyspace, objects, inodes, access, roles };
    const beforeSagas = async (): Promise<void> => await (await preparing).runsPaused();
    const sql = openSql(shared, parts, { queryPeers: peersOf(id), main: main.sql, beforeSagas });
    scope.defer(() => {
      const why = branches.byId(id) === undefined ? `: branch "${name}" was reset or deleted` : " due to shutdown";
      return sql.close(new SqlError("57P01", `terminating connection${why}`));
    });
    const preparing = prepareBranch({ branch, keyspace, sql, ports: shared.ports });
    const services = startServices(shared, { ...parts, keyspace: (await preparing).keyspace }, sql);
    scope.defer(() => stopServices(services));
    return services;
  }

  /** open-branches/on-demand */
  #remove(id: BranchId): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    this.#entries.delete(id);
    this.#announced.ids.delete(id);
    const close = (): Promise<void> => entry.scope.close();
    const closing = (entry.services === undefined ? entry.opening.then(close, close) : close()).then(
      () => void this.#closings.delete(closing),
      (error: unknown) => this.#announcer?.reportError(error),
    );
    this.#closings.add(closing);
  }

  #startAnnouncer(): BackgroundTask {
    const { node, ports } = this.#options.shared;
    return new BackgroundTask({ ...ports, tasks: node.tasks }, { name: "open-branches", step: () => this.#announce() });
  }

  /** open-branches/also-on-leader */
  async #announce(): Promise<StepResult> {
    const { shared, branches, calls } = this.#options;
    const { leader, term, nodeId } = shared.node.group;
    if (leader === undefined) return "idle";
    if (term !== this.#announced.term) this.#announced = { term, ids: new Set() };
    const { ids } = this.#announced;
    for (const id of this.#entries.keys()) {
      const name = branches.byId(id)?.name;
      if (leader === nodeId || name === undefined || ids.has(id)) continue;
      await openCall.call(calls, leader, name).catch((error: unknown) => {
        if (!hasCode(error, "NOT_FOUND")) throw error;
      });
      ids.add(id);
    }
    return "idle";
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopWatching();
    this.#announcer?.stop();
    for (const id of this.#entries.keys()) this.#remove(id);
    await Promise.all(this.#closings);
  }
}
