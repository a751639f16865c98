/** `client.branches`, on an embedded node or a remote cluster. */
import { BRANCH_NAME_RULE, type BranchIdentity, isBranchName } from "../access/branch-name.ts";
import type { BranchAdmin, NewBranch } from "../api/branch-admin.ts";
import { AlthingError } from "../base/errors.ts";
import { checkChoice, checkKnownOptions } from "../base/known-options.ts";
import { type WaitOptions, waitOptionNames, withDeadline } from "../ports/deadline.ts";
import { awaitDiff } from "./branch-diff.ts";
import type { Branch, BranchCredentials, Branches, BranchOptions, Client } from "./client-api.ts";
import { clock } from "./clock.ts";
import { KvClient } from "./etcd/key-value.ts";
import { type Subscribe, subscribersByNode } from "./sagas/subscribe-sagas.ts";

/** The connections to one keyspace. */
export interface Connections extends Pick<Client, "db" | "sql" | "files" | "endpoints" | "pgConfig" | "close"> {
  /** Only if the node is embedded. */
  readonly subscribe?: Subscribe;
}

export interface BranchHost {
  /** Its calls end when `signal` is aborted. */
  admin(signal: AbortSignal | undefined): BranchAdmin;
  /** The connections reach no later branch of that name (branches/one-generation). */
  connect(branch: BranchIdentity, signal: AbortSignal | undefined): Connections | Promise<Connections>;
}

const FLAGS = ["files", "resumeRuns", "resumeSchedules"] as const;

export class ClientBranches {
  readonly #host: BranchHost;
  readonly #open = new Set<Branch>();
  #isClosed = false;

  constructor(host: BranchHost) {
    this.#host = host;
  }

  /** `parent` is the default of `from`. */
  of(parent?: { readonly name: string; readonly generation?: string }): Branches {
    return {
      create: async (name, options = {}) => {
        const action = actionOn("create", name);
        checkKnownOptions(action, options, ["from", "at", "ttl", ...FLAGS, ...waitOptionNames]);
        const request = requestOf(action, { ...options, from: options.from ?? parent?.name });
        const fromGeneration = options.from === undefined ? parent?.generation : undefined;
        return await this.#call(action, options, async (admin, signal) => {
          const created = await admin.create(name, {
            ...request,
            ...(fromGeneration !== undefined && { fromGeneration }),
          });
          return await this.#connect(created, signal);
        });
      },
      open: async (name, options = {}) => {
        const action = actionOn("open", name);
        checkKnownOptions(action, options, waitOptionNames);
        return await this.#call(action, options, async (admin, signal) => {
          return await this.#connect(await admin.show(name), signal);
        });
      },
      list: async (options = {}) => {
        checkKnownOptions("list the branches", options, waitOptionNames);
        return await this.#call("list the branches", options, (admin) => admin.list());
      },
      diff: async (from, to, options = {}) => {
        for (const name of [from, to]) if (name !== "main") actionOn("compare", name);
        const action = `compare ${from} with ${to}`;
        checkKnownOptions(action, options, ["onProgress", ...waitOptionNames]);
        const { onProgress } = options;
        return await this.#call(action, options, (admin, signal) => awaitDiff(admin, from, to, { onProgress, signal }));
      },
    };
  }

  /** Closes the branches that are open. Later calls fail with CLOSED. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#open].map((branch) => branch.close()));
  }

  async #call<T>(
    action: string,
    options: WaitOptions,
    work: (admin: BranchAdmin, signal: AbortSignal | undefined) => Promise<T>,
  ): Promise<T> {
    if (this.#isClosed) throw new AlthingError("CLOSED", `Cannot ${action}: close() was called`);
    return await withDeadline(clock, action, options, (signal) => work(this.#host.admin(signal), signal));
  }

  async #connect({ name, generation }: BranchIdentity, signal: AbortSignal | undefined): Promise<Branch> {
    const identity = { name, generation };
    const connections = await this.#host.connect(identity, signal);
    let closed: Promise<void> | undefined;
    const close = (): Promise<void> => {
      this.#open.delete(branch);
      return (closed ??= connections.close());
    };
    const branch: Branch = Object.assign(clientOver({ ...connections, close }, noKeys(name), this.of(identity)), {
      name,
      credentials: async (options: WaitOptions = {}) => {
        const action = actionOn("get the credentials of", name);
        checkKnownOptions(action, options, waitOptionNames);
        const secrets = await this.#call(action, options, (admin) => admin.credentials(name, generation));
        return branchCredentials(name, secrets, connections.endpoints);
      },
      reset: async (options: Pick<BranchOptions, "at" | keyof WaitOptions> = {}) => {
        const action = actionOn("reset", name);
        checkKnownOptions(action, options, ["at", ...waitOptionNames]);
        await this.#call(action, options, (admin) => admin.reset(name, { ...requestOf(action, options), generation }));
      },
      delete: async (options: WaitOptions = {}) => {
        const action = actionOn("delete", name);
        checkKnownOptions(action, options, waitOptionNames);
        await this.#call(action, options, (admin) => admin.delete(name, generation));
        await close();
      },
    });
    if (this.#isClosed || signal?.aborted === true) await close();
    else this.#open.add(branch);
    return branch;
  }
}

export function clientOver(connections: Connections, kv: Client["kv"], branches: Branches): Client {
  const { db, sql, files, endpoints, pgConfig, close, subscribe } = connections;
  const client: Client = { kv, db, sql, files, branches, endpoints, pgConfig, close, [Symbol.asyncDispose]: close };
  if (subscribe !== undefined) subscribersByNode.set(client, subscribe);
  return client;
}

/** The `kv` of a branch. */
export function noKeys(branch: string): Client["kv"] {
  const deny = (): never => {
    const why = "its keys belong to the cluster, and are not a part of a branch; use db, or a client of main";
    throw new AlthingError("ACCESS_DENIED", `Cannot use kv in the branch ${branch}: ${why}`);
  };
  return new KvClient({ range: deny, put: deny, deleteRange: deny, grant: deny, watch: deny }, clock);
}

/** Fails with CONFIG_INVALID without an endpoint. */
export function branchCredentials(
  name: string,
  secrets: Awaited<ReturnType<BranchAdmin["credentials"]>>,
  endpoints: readonly string[],
): BranchCredentials {
  const { endpoint = endpoints[0] } = secrets;
  if (endpoint === undefined) {
    const reason = "the node was started with listen: false; remove that option, or use pgConfig() for SQL";
    throw new AlthingError("CONFIG_INVALID", `Cannot get the credentials of the branch ${name}: ${reason}`);
  }
  const { user, password, token, accessKey } = secrets;
  const [scheme, address] = endpoint.split("://");
  const tls = scheme === "https" ? "?sslmode=verify-full" : "";
  const connectionString = `postgres://${user}:${password}@${address}/althing${tls}`;
  return { connectionString, user, password, endpoint, accessKey, url: `${endpoints.join(",")}?branch=${name}`, token };
}

/** Completes "Cannot …". Fails with REQUEST_INVALID. */
function actionOn(verb: string, name: unknown): string {
  if (typeof name === "string" && isBranchName(name)) return `${verb} the branch ${name}`;
  const shown = typeof name === "string" ? JSON.stringify(name.slice(0, 64)) : `of the type ${typeof name}`;
  throw new AlthingError("REQUEST_INVALID", `Cannot ${verb} the branch ${shown}: ${BRANCH_NAME_RULE}`);
}

/** Checks the types. The node checks the values. */
function requestOf(action: string, options: Omit<BranchOptions, "from"> & { from?: string | undefined }): NewBranch {
  const { from, at: given, ttl, files, resumeRuns, resumeSchedules } = options;
  const at = given instanceof Date && !Number.isNaN(given.getTime()) ? given.toISOString() : given;
  for (const flag of FLAGS) checkChoice(action, flag, options[flag], [true, false]);
  const check = (option: string, value: unknown, expected: string): void => {
    if (value === undefined || typeof value === "string" || (option === "at" && Number.isFinite(value))) return;
    throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${option} must be ${expected}`, {
      details: { option },
    });
  };
  check("from", from, "the name of a branch");
  check("at", at, 'a Date, a duration such as "-5m", an ISO 8601 time or a timestamp');
  check("ttl", ttl, 'a duration with a unit, such as "90s", "12h" or "7d"');
  const fields = Object.entries({ from, at, ttl, files, resumeRuns, resumeSchedules });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}
