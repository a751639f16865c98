/**
 * A resource as the manager calls it: with an identity, a time limit for each call, and validated results.
 *
 * tm/same-database. A branch is confirmed only by a resource with the identity that the decision names. Another
 *     database of the same name has no witness, and would report the branch as rolled back. A copy of a database
 *     has the identity of the original, so among resources with one identity the name decides.
 */
import { AlthingError } from "../base/errors.ts";
import type { EndState, ResourceRecord } from "./log/records.ts";
import { isName, type ManagerContext, NAME_CHARS_MAX } from "./manager-settings.ts";
import type { BranchState, CallOptions, PreparedBranch, Resource, Vote, XidRange } from "./resource.ts";
import type { Xid } from "./xid.ts";

/** For calls that no transaction's deadline limits. */
export const CALL_TIMEOUT_MS = 10_000;
/** The number of prepared branches that one scan reads. */
const RECOVERED_MAX = 100_000;
const states: readonly BranchState[] = ["committed", "committed-one-phase", "rolled-back", "mixed", "unknown"];

export const endStateOf = (state: BranchState): EndState => (state === "committed-one-phase" ? "committed" : state);

/** tm/same-database. The resource that can tell how a branch has ended, from the identity and name in the log. */
export function ownerAmong(
  resources: readonly ManagedResource[],
  id: string,
  name: string,
): ManagedResource | undefined {
  const candidates = resources.filter((resource) => resource.id === id);
  return candidates.find((resource) => resource.name === name) ?? candidates[0];
}

export class ManagedResource {
  readonly name: string;
  /** Its position among the manager's resources, and the branch number of its xids. */
  readonly branch: number;
  readonly resource: Resource;
  readonly #context: ManagerContext;
  #id: string;
  #identifying: Promise<void> | undefined;

  constructor(context: ManagerContext, name: string, branch: number, resource: Resource) {
    this.#context = context;
    this.name = name;
    this.branch = branch;
    this.resource = resource;
    this.#id = resource.identify === undefined ? name : "";
  }

  /** Empty until `identify` has succeeded. */
  get id(): string {
    return this.#id;
  }

  get record(): ResourceRecord {
    const { name, id, resource } = this;
    return { name, id, kind: resource.kind ?? "custom", onePhase: id !== "" && resource.commitOnePhase !== undefined };
  }

  async identify(): Promise<void> {
    if (this.#id !== "") return;
    this.#identifying ??= this.#identify().finally(() => {
      this.#identifying = undefined;
    });
    await this.#identifying;
  }

  async #identify(): Promise<void> {
    const id = await this.#call("identify", (options) => this.resource.identify?.(options));
    if (!isName(id)) throw this.#nonsense("identify", id, `a string of 1 to ${NAME_CHARS_MAX} characters`);
    this.#id = id;
  }

  async prepare(xid: Xid, options: CallOptions): Promise<Vote> {
    const vote: unknown = await this.resource.prepare(xid, options);
    if (vote === undefined || vote === "prepared" || vote === "read-only") return vote ?? "prepared";
    throw this.#nonsense("prepare", vote, 'nothing, "prepared" or "read-only"');
  }

  async commitOnePhase(xid: Xid, timeoutMs: number): Promise<void> {
    await this.#call("commit", (options) => this.resource.commitOnePhase?.(xid, options), timeoutMs);
  }

  async finish(method: "commit" | "rollback", xid: Xid): Promise<BranchState> {
    const result = await this.#call<unknown>(method, (options) => this.resource[method](xid, options));
    if (result === undefined) return method === "commit" ? "committed" : "rolled-back";
    const state = states.find((known) => known === result);
    if (state === undefined) throw this.#nonsense(method, result, `nothing, or one of ${states.join(", ")}`);
    return state;
  }

  async recover(): Promise<readonly PreparedBranch[]> {
    const listed = await this.#call("recover", (options) => this.resource.recover(options));
    if (typeof listed !== "object" || typeof listed?.[Symbol.iterator] !== "function")
      throw this.#nonsense("recover", listed, "an array of xids");
    const branches: PreparedBranch[] = [];
    for (const entry of listed) {
      const branch = typeof entry === "string" ? { xid: entry } : entry;
      if (typeof branch?.xid !== "string") throw this.#nonsense("recover", entry, "an xid in each element");
      if (branches.push(branch) === RECOVERED_MAX) break;
    }
    return branches;
  }

  async prune(range: XidRange): Promise<void> {
    await this.#call("prune", (options) => this.resource.prune?.(range, options));
  }

  /** Reports a failed call. */
  failed(operation: string, error: unknown): void {
    if (!this.#context.lifetime.isStopped)
      this.#context.emit({ type: "resource-failed", resource: this.name, operation, error });
  }

  #call<T>(
    method: string,
    work: (options: CallOptions) => T | PromiseLike<T>,
    timeoutMs: number = CALL_TIMEOUT_MS,
  ): Promise<T> {
    return this.#context.lifetime.call(`call ${method} of ${this.name}`, timeoutMs, (signal) => work({ signal }));
  }

  #nonsense(method: string, result: unknown, expected: string): AlthingError {
    const shown = typeof result === "string" ? JSON.stringify(result.slice(0, 50)) : `a value of type ${typeof result}`;
    const why = `${method} returned ${shown}, and must return ${expected}`;
    return new AlthingError("CONFIG_INVALID", `Cannot use the resource ${this.name}: ${why}`);
  }
}
