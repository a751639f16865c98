/**
 * A SQL database as a resource of the transaction manager (design/transactions.md#resources).
 * Source  X/Open XA 1991, chapter 5.
 *
 * resource/witness-decides. An error never proves an outcome. Unless the branch's own connection has confirmed it, the
 *     outcome is read from the witness row, which commits if and only if the branch does. A missing row is inserted as
 *     `forbidden`, so that a PREPARE that is still in the network fails on the primary key.
 * resource/keeps-connection. A branch keeps its connection until it has ended. Otherwise transactions that wait for its
 *     locks could take every connection of the pool, and MariaDB would not let another connection finish it.
 * resource/spare-connection. Recovery does not queue for a full pool, whose connections may all wait for the locks of
 *     the branch that it must finish. It opens a connection with the pool's settings, and closes it afterwards.
 * resource/clean-release. A connection returns to the pool only after the server has confirmed that it is outside a
 *     transaction. Any other connection is closed.
 */
import { AlthingError, messageOf } from "../../base/errors.ts";
import { nextIteration } from "../../database/running-statements.ts";
import { abortable } from "../../ports/deadline.ts";
import type { Decision } from "../../tm/log/records.ts";
import type {
  BeginOptions,
  BranchState,
  CallOptions,
  PreparedBranch,
  Resource,
  Vote,
  XidRange,
} from "../../tm/resource.ts";
import type { Xid } from "../../tm/xid.ts";
import { BranchGuard } from "./branch-guard.ts";
import { type Connection, type Dialect, type Settings, unusable, type Witness } from "./dialect.ts";

/** The server's timeouts expire this long after the deadline, so that the caller gets the manager's error. */
const GRACE_MS = 1_000;
const TIMEOUT_MS_MAX = 2 ** 31 - 1;
const TERMINATE_MS = 10_000;
/** The server confirms a BEGIN only with the statement that it travels with. It is assumed to have run by then. */
const BEGIN_MS = 500;

const states: Readonly<Record<string, BranchState>> = {
  done: "committed",
  "one-phase": "committed-one-phase",
  forbidden: "rolled-back",
} satisfies Record<Witness, BranchState>;

/** `isUrgent`: resource/spare-connection. */
type Connect<Client> = (isUrgent: boolean, signal: AbortSignal) => Promise<Connection<Client>>;

/** A branch whose connection this process holds. */
interface Branch<Client> {
  readonly guard: BranchGuard;
  readonly connection: Connection<Client>;
  /** Closes the connection if the manager has given up on the branch. */
  readonly expiry: NodeJS.Timeout;
  /** `sent`: PREPARE or COMMIT may have reached the server. */
  state: "active" | "sent" | "prepared";
  isReadOnly?: boolean;
  /** The monotonic times before and after the server began it. */
  began?: readonly [sentMs: number, confirmedMs: number];
  /** Its rollback has not undone the writes to tables without transactions. */
  hasKeptChanges?: boolean;
}

export class SqlResource<Client> implements Resource<Client> {
  readonly kind: string;
  readonly #connect: Connect<Client>;
  readonly #dialect: Dialect;
  readonly #settings: Settings;
  readonly #branches = new Map<Xid, Branch<Client>>();
  /** The branches that wait for a connection. */
  readonly #waiting = new Set<Xid>();

  constructor(kind: string, connect: Connect<Client>, dialect: Dialect, settings: Settings) {
    this.kind = kind;
    this.#connect = connect;
    this.#dialect = dialect;
    this.#settings = settings;
  }

  async identify({ signal }: CallOptions): Promise<string> {
    try {
      return await this.#borrow(signal, (connection) => this.#dialect.identify(connection));
    } catch (error) {
      if (!this.#dialect.isMisconfigured(error)) throw error;
      const next = `check the pool's database and user, who must be able to create or use ${this.#settings.witnessTable}`;
      throw unusable(`${messageOf(error)}; ${next}`, error);
    }
  }

  async begin(xid: Xid, { signal, timeoutMs }: BeginOptions): Promise<Client> {
    this.#waiting.add(xid); // if this call fails, the rollback that follows removes it
    const connection = await this.#acquire(signal, false);
    if (!this.#waiting.delete(xid)) {
      connection.release();
      throw ended();
    }
    const idleMs = Math.min(Math.ceil(timeoutMs) + GRACE_MS, TIMEOUT_MS_MAX);
    const lockMs = Math.min(Math.ceil(this.#settings.lockTimeoutMs), idleMs);
    const expiry = setTimeout(() => this.detach(xid), idleMs).unref();
    const branch: Branch<Client> = { guard: new BranchGuard(), connection, expiry, state: "active" };
    this.#branches.set(xid, branch);
    const sentMs = performance.now();
    const onSent = (done: Promise<void>): void => {
      const lateMs = performance.now();
      branch.began = [lateMs, lateMs + BEGIN_MS];
      void done.then(() => (branch.began = [lateMs, Math.min(lateMs + BEGIN_MS, performance.now())]));
    };
    await this.#call(branch, signal, this.#dialect.begin(connection, xid, { lockMs, idleMs }, onSent));
    branch.began = [sentMs, performance.now()];
    return connection.guarded(branch.guard);
  }

  async isReadOnly(xid: Xid, { signal }: CallOptions): Promise<boolean> {
    try {
      return await this.#isReadOnly(this.#afterWork(xid), signal);
    } catch {
      return false; // `prepare` fails for the same reason, and reports it
    }
  }

  async prepare(xid: Xid, { signal }: CallOptions): Promise<Vote> {
    if (await this.#isReadOnly(this.#afterWork(xid), signal)) {
      await this.commitOnePhase(xid, { signal });
      return "read-only";
    }
    const branch = this.#afterWork(xid); // a rollback may have come meanwhile
    branch.state = "sent";
    await this.#call(branch, signal, this.#dialect.end(branch.connection, xid, "done"));
    branch.state = "prepared";
    return "prepared";
  }

  /** A branch without changes gets no witness: both outcomes describe it, and it may be READ ONLY. */
  async commitOnePhase(xid: Xid, { signal }: CallOptions): Promise<void> {
    const witness = (await this.#isReadOnly(this.#afterWork(xid), signal)) ? undefined : "one-phase";
    const branch = this.#afterWork(xid); // a rollback may have come meanwhile
    if (witness !== undefined) branch.state = "sent";
    await this.#call(branch, signal, this.#dialect.end(branch.connection, xid, witness));
    if (this.#take(xid) !== undefined) release(branch.connection);
  }

  async commit(xid: Xid, { signal }: CallOptions): Promise<BranchState> {
    const branch = this.#take(xid);
    if (branch !== undefined && (await this.#endOwn(xid, branch, "commit", signal))) return "committed";
    return await this.#settle(xid, "commit", signal);
  }

  async rollback(xid: Xid, { signal }: CallOptions): Promise<BranchState> {
    if (this.#waiting.delete(xid)) return "rolled-back";
    const branch = this.#take(xid);
    if (branch !== undefined) {
      const isConfirmed = await this.#endOwn(xid, branch, "abort", signal);
      if (branch.guard.hasEscaped) return "unknown";
      if (branch.hasKeptChanges === true) return "mixed";
      if (isConfirmed || branch.state === "active") return "rolled-back";
    }
    return await this.#settle(xid, "abort", signal);
  }

  /** Closes the connection of a branch. If it is prepared, it stays prepared. */
  detach(xid: Xid): void {
    this.#take(xid)?.connection.destroy();
  }

  recover({ signal }: CallOptions): Promise<readonly PreparedBranch[]> {
    return this.#borrow(signal, (connection) => this.#dialect.list(connection));
  }

  prune(range: XidRange, { signal }: CallOptions): Promise<void> {
    return this.#borrow(signal, async (connection) => {
      while (await this.#dialect.prune(connection, range));
    });
  }

  /** resource/stays-inside. Throws if the branch must not commit. */
  #afterWork(xid: Xid): Branch<Client> {
    const branch = this.#branches.get(xid);
    if (branch === undefined) throw ended();
    branch.guard.endWork();
    if (branch.guard.failure !== undefined) throw branch.guard.failure;
    return branch;
  }

  async #isReadOnly(branch: Branch<Client>, signal: AbortSignal): Promise<boolean> {
    if (branch.guard.hasWritten) {
      await nextIteration(); // resource/awaited-work: a query builder sends a statement some microtasks after its call
      return false;
    }
    branch.isReadOnly ??= await this.#call(branch, signal, this.#dialect.isReadOnly(branch.connection));
    return branch.isReadOnly;
  }

  /** The caller then owns the branch's connection. */
  #take(xid: Xid): Branch<Client> | undefined {
    const branch = this.#branches.get(xid);
    this.#branches.delete(xid);
    clearTimeout(branch?.expiry);
    branch?.guard.close();
    return branch;
  }

  /** Ends a branch on its own connection, and gives the connection up. False: the outcome is not confirmed. */
  async #endOwn(xid: Xid, branch: Branch<Client>, decision: Decision, signal: AbortSignal): Promise<boolean> {
    const { connection, guard, state } = branch;
    if (state !== "prepared" && guard.running > 0) {
      this.#interrupt(xid, branch);
      return false;
    }
    try {
      if (state !== "prepared") await abortable(this.#dialect.abandon(connection, xid), signal);
      if (state !== "prepared" || (await abortable(this.#dialect.finish(connection, xid, decision), signal))) {
        const kept = decision === "abort" ? this.#dialect.hasKeptChanges?.(connection) : undefined;
        branch.hasKeptChanges = kept !== undefined && (await abortable(kept, signal));
        release(connection);
        return state === "prepared";
      }
    } catch {
      // resource/witness-decides
    }
    connection.destroy();
    return false;
  }

  /** A server notices a closed connection only after the statement, and keeps its locks until then. */
  #interrupt(xid: Xid, { connection, began }: Branch<Client>): void {
    const { serverId } = connection;
    connection.destroy();
    if (serverId === undefined || began === undefined) return;
    const terminate = (other: Connection): Promise<void> => {
      const [max, min] = [performance.now() - began[0], performance.now() - began[1]];
      return this.#dialect.terminate(other, { serverId, xid, ageMs: { min, max } });
    };
    this.#borrow(AbortSignal.timeout(TERMINATE_MS), terminate).catch(() => undefined); // best effort
  }

  /** resource/witness-decides */
  #settle(xid: Xid, decision: Decision, signal: AbortSignal): Promise<BranchState> {
    return this.#borrow(signal, async (connection) => {
      for (;;) {
        await this.#dialect.finish(connection, xid, decision);
        const witness = await this.#dialect.forbid(connection, xid);
        if (witness !== undefined) return states[witness] ?? "unknown";
        await this.#dialect.evict(connection, xid);
      }
    });
  }

  /** Counts `work` as running for as long as the server has not responded, even if the caller stops waiting. */
  #call<T>({ guard }: Branch<Client>, signal: AbortSignal, work: Promise<T>): Promise<T> {
    guard.running++;
    return abortable(
      work.finally(() => guard.running--),
      signal,
    );
  }

  async #borrow<T>(signal: AbortSignal, work: (connection: Connection) => Promise<T>): Promise<T> {
    const connection = await this.#acquire(signal, true);
    try {
      const result = await abortable(work(connection), signal);
      release(connection);
      return result;
    } catch (error) {
      connection.destroy();
      throw error;
    }
  }

  async #acquire(signal: AbortSignal, isUrgent: boolean): Promise<Connection<Client>> {
    signal.throwIfAborted();
    const connecting = this.#connect(isUrgent, signal);
    try {
      return await abortable(connecting, signal);
    } catch (error) {
      connecting.then((late) => late.release()).catch(() => undefined);
      throw error;
    }
  }
}

const ended = (): AlthingError => new AlthingError("CONFLICT", "Cannot use the branch: it has been rolled back");

/** resource/clean-release. The outcome is known, so the caller does not wait for the cleanup. */
function release(connection: Connection): void {
  if (connection.cleanup.length === 0) connection.release();
  else {
    connection.run(...connection.cleanup).then(
      () => connection.release(),
      () => connection.destroy(),
    );
  }
}
