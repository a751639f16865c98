/**
 * The object that `open("file:…")` returns. It always calls the node through an attachment, also if this process is the
 * owner, so it behaves the same before and after a takeover.
 * Leaves  the search for the owner to `shared-directory.ts`, and the services' retries to their own modules.
 *
 * attach/sessions-stay. A SQL session, a stream and a `pg` connection end with their attachment. Their numbers never
 *     reach another node, where a statement would run outside its transaction.
 * attach/waits-for-owner. A call that is made between two owners waits for the next one, unless it is cancelled.
 */
import type { BranchIdentity } from "../access/branch-name.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { checkNoOptions } from "../base/known-options.ts";
import { type Connections, clientOver } from "../client/branches.ts";
import type { Client } from "../client/client-api.ts";
import { clock } from "../client/clock.ts";
import { ownerFilesByEndpoints } from "../client/credentials.ts";
import { KvClient, type KvService } from "../client/etcd/key-value.ts";
import { connectionLost, type Dial, FailoverSocket } from "../client/sql/failover-socket.ts";
import { openSql } from "../client/sql/sql.ts";
import { transactionEnded } from "../client/sql/sql-block.ts";
import type { SqlService } from "../client/sql/sql-service.ts";
import type { CallLink } from "../database/remote/remote-transactions.ts";
import type { CallOptions } from "../group/handle.ts";
import { NodeRandom } from "../host/node-random.ts";
import { abortable } from "../ports/deadline.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import type { Attachment, Work } from "./attachment.ts";
import { BranchPort } from "./branch-calls.ts";
import type { PortCaller } from "./call-port.ts";
import { databaseOver } from "./called-database.ts";
import { embeddedBranches } from "./embedded-branches.ts";
import { decodeData, encodeData } from "./error-wire.ts";
import { etcdClient } from "./etcd-calls.ts";
import { localKv } from "./local-kv.ts";
import type { NodeCallName } from "./node-calls.ts";
import { filesOver } from "./node-thread.ts";
import { pgClient } from "./pg-calls.ts";
import { PgSocket } from "./pg-socket.ts";
import { type DirectoryOptions, SharedDirectory } from "./shared-directory.ts";
import { sqlClient } from "./sql-calls.ts";
import { StreamClient } from "./stream-calls.ts";

/** How long `close` waits for the calls and transactions in progress. */
const CLOSE_MS = 5_000;
/** After a shorter attachment only a call looks for the next owner, so a failing node cannot restart in a loop. */
const STABLE_MS = 1_000;

/** Fails as `SharedDirectory.attach` does. */
export async function openDirectory(path: string, options: DirectoryOptions, signal: AbortSignal): Promise<Client> {
  const directory = SharedDirectory.enter(path);
  const [first, { limits }] = await directory.attach(options, undefined, signal).catch(async (error: unknown) => {
    await directory.leave();
    throw error;
  });
  const owner = new Owner(directory, options, first);
  const { endpoints } = owner;
  const branches = embeddedBranches(
    async (call, wait) => decodeData(await owner.call("branchAdmin", encodeData(call), wait)),
    endpoints,
    (branch) => branchOver(owner, branch, limits),
  );
  const main = connectionsOver(owner, (attachment) => attachment, limits);
  let closed: Promise<void> | undefined;
  const close = (): Promise<void> =>
    (closed ??= Promise.all([main.close(), branches.close(), owner.close()]).then(() => undefined));
  return clientOver({ ...main, endpoints, close }, new KvClient(kvOver(owner), clock), branches.of());
}

/** The calls of `main` or of a branch, on one attachment. */
type CallsOn = (attachment: Attachment) => Pick<Attachment, "sql" | "streams"> & { readonly port: Caller };
type Caller = PortCaller<NodeCallName>;
type Limits = TransactionService["limits"];

/** `close` closes only the files. */
function connectionsOver(owner: Owner, on: CallsOn, limits: Limits, branch?: string): Omit<Connections, "endpoints"> {
  const port: Caller = { call: (name, body, options) => owner.call(name, body, options, on) };
  const streams: Pick<StreamClient, "items"> = {
    async *items(open, request, call) {
      const [attachment, release] = await owner.hold(call?.signal);
      try {
        yield* on(attachment).streams.items(open, request, call); // attach/sessions-stay
      } finally {
        release();
      }
    },
  };
  const files = filesOver(port, streams, { branch });
  const dial = pgDial(owner, on);
  return {
    db: databaseOver(transactionsOver(owner, on), limits, { branch }),
    sql: openSql(sqlOver(owner, on), { clock, random: new NodeRandom() }),
    files,
    subscribe: async (request) => decodeData(await port.call("subscribe", encodeData(request))),
    pgConfig: (none) => {
      checkNoOptions("create the pg configuration", none);
      const stream = (): FailoverSocket => new FailoverSocket(dial);
      return { user: "althing", database: "althing", ssl: false, allowExitOnIdle: true, stream };
    },
    close: async () => {
      files.rejectNewCalls();
      files.close();
    },
  };
}

function branchOver(owner: Owner, branch: BranchIdentity, limits: Limits): Omit<Connections, "endpoints"> {
  const calls = new WeakMap<Attachment, ReturnType<CallsOn>>();
  let latest: BranchPort<NodeCallName> | undefined;
  let isClosed = false;
  const open = (attachment: Attachment): ReturnType<CallsOn> => {
    const port = (latest = new BranchPort<NodeCallName>(attachment.port, branch));
    if (isClosed) void port.close();
    return { port, sql: sqlClient(port), streams: new StreamClient(port) };
  };
  const connections = connectionsOver(
    owner,
    (attachment) => calls.getOrInsertComputed(attachment, open),
    limits,
    branch.name,
  );
  const close = async (): Promise<void> => {
    isClosed = true;
    await Promise.all([connections.close(), latest?.close()]); // attach/loss-releases has closed the earlier ones
  };
  return { ...connections, close };
}

/** Whichever node owns the directory now. */
class Owner implements PortCaller<NodeCallName> {
  /** It changes if a new owner cannot get the previous port. */
  readonly endpoints: string[] = [];
  readonly #directory: SharedDirectory;
  readonly #options: DirectoryOptions;
  readonly #closing = new AbortController();
  #attachment: Attachment;
  #attaching: Promise<void> | undefined;

  constructor(directory: SharedDirectory, options: DirectoryOptions, first: Attachment) {
    this.#directory = directory;
    this.#options = options;
    this.#attachment = first;
    this.#attached();
  }

  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** attach/waits-for-owner. A handover waits until the caller has called the returned function. */
  async hold(signal?: AbortSignal, work: Work = "call"): Promise<readonly [Attachment, () => void]> {
    for (this.closing.throwIfAborted(); !this.#attachment.accepts(work); this.closing.throwIfAborted()) {
      await (signal === undefined ? this.#attachAgain() : abortable(this.#attachAgain(), signal));
    }
    return [this.#attachment, this.#attachment.hold(work)];
  }

  async call(name: NodeCallName, given: Uint8Array, options?: CallOptions, on?: CallsOn): Promise<Uint8Array> {
    const body = given.slice(); // the caller may reuse it
    const [attachment, release] = await this.hold(options?.signal);
    return await (on?.(attachment) ?? attachment).port.call(name, body, options).finally(release);
  }

  async close(): Promise<void> {
    this.#closing.abort(new AlthingError("CLOSED", "Cannot call the node: close() was called"));
    this.#attachment.leave();
    await this.#attaching?.catch(() => undefined);
    const attachment = this.#attachment;
    const timer = clock.timer(CLOSE_MS, () => attachment.disconnect());
    await attachment.closed;
    timer.cancel();
    await this.#directory.leave();
  }

  #attachAgain(): Promise<void> {
    const attach = async (): Promise<void> => {
      [this.#attachment] = await this.#directory.attach(this.#options, this.#attachment.ticket, this.closing);
      if (this.closing.aborted) this.#attachment.leave();
      else this.#attached();
    };
    return (this.#attaching ??= attach().finally(() => void (this.#attaching = undefined)));
  }

  #attached(): void {
    const attachment = this.#attachment;
    const sinceMs = clock.monotonicMs();
    this.endpoints[0] = attachment.ticket.endpoint;
    // The administrator's token goes only to a port that this process holds.
    const files = this.#directory.node && ownerFilesByEndpoints.get(this.#directory.node.endpoints);
    if (files !== undefined) ownerFilesByEndpoints.set(this.endpoints, files);
    void attachment.left.then(() => {
      if (this.closing.aborted || clock.monotonicMs() - sinceMs < STABLE_MS) return;
      this.#attachAgain().catch(() => undefined); // the next call tries again, and gets the error
    });
  }
}

const isLost = (error: unknown): boolean => hasCode(error, "OUTCOME_UNKNOWN") || hasCode(error, "UNREACHABLE");

function kvOver(owner: Owner): KvService {
  const { kv, leases } = etcdClient(owner);
  return {
    ...{ range: kv.range, put: kv.put, deleteRange: kv.deleteRange, grant: leases.grant },
    // When the stream ends, the caller opens another one at its revision.
    async *watch(request, signal) {
      const [attachment, release] = await owner.hold(signal);
      release();
      try {
        yield* localKv({ kv, leases, watches: attachment.watches }, owner.closing).watch(request, signal);
      } catch (error) {
        if (!attachment.isLeaving) throw error;
      }
    },
  };
}

/**
 * A transaction that loses its node is unknown to the next one. It is run again, unless its commit was in flight
 * (txn-session/unknown-commit).
 */
function transactionsOver(owner: Owner, on: CallsOn): CallLink {
  const send: CallLink["send"] = async (_, call, watch) => {
    if (watch === undefined) return await owner.call("transaction", call, undefined, on);
    const [attachment, release] = await owner.hold(watch.signal);
    release(); // a watch must not delay a handover
    return await on(attachment).port.call("transaction", call);
  };
  return { nodes: 1, send };
}

function sqlOver(owner: Owner, on: CallsOn): SqlService {
  /** attach/sessions-stay */
  const sessions = new Map<number, { attachment: Attachment; number: number; release: () => void }>();
  let last = 0;
  const failed = (attachment: Attachment, error: unknown): never => {
    if (!attachment.isLeaving || !isLost(error)) throw error;
    throw connectionLost(error);
  };
  return {
    open: async (options = {}) => {
      const isNested = (options.enclosing?.length ?? 0) > 0; // the outer transaction waits for it
      for (;;) {
        const [attachment, release] = await owner.hold(options.signal, isNested ? "call" : "session");
        const outer = (options.enclosing ?? []).flatMap((own) => sessions.get(own) ?? []);
        const enclosing = outer.filter((it) => it.attachment === attachment).map(({ number }) => number);
        try {
          const number = await on(attachment).sql.open({ ...options, enclosing });
          sessions.set(++last, { attachment, number, release });
          return last;
        } catch (error) {
          release();
          if (!attachment.isLeaving || !isLost(error)) throw error;
        }
      }
    },
    close: async (own) => {
      const session = sessions.get(own);
      sessions.delete(own);
      if (session === undefined) return;
      const { sql } = on(session.attachment);
      await sql.close(session.number).catch(() => undefined); // attach/loss-releases
      session.release();
    },
    run: async (request, signal) => {
      if (request.session === undefined) {
        const [attachment, release] = await owner.hold(signal);
        return await on(attachment)
          .sql.run(request, signal)
          .catch((error: unknown) => failed(attachment, error))
          .finally(release);
      }
      const session = sessions.get(request.session);
      if (session === undefined) throw transactionEnded();
      const { attachment, number, release } = session;
      if (request.isBackground === true) release(); // it never ends, and reconnects automatically
      return await on(attachment)
        .sql.run({ ...request, session: number }, signal)
        .catch((error: unknown) => {
          if (request.isBackground === true) owner.closing.throwIfAborted();
          return failed(attachment, error);
        });
    },
  };
}

function pgDial(owner: Owner, on: CallsOn): Dial {
  let connections = 0;
  return async (startup, socket, closed) => {
    let [attachment, release] = await owner.hold(closed, "session");
    const stream = new PgSocket(pgClient(on(attachment).port), ++connections).on("error", () => undefined);
    stream.write(startup);
    attachment.pgSockets.add(socket);
    if (attachment.isLeaving) socket.retire();
    stream.once("close", () => attachment.pgSockets.delete(socket));
    const onActivity = (isBusy: boolean): void => {
      if (isBusy) release = attachment.hold("session");
      else release();
    };
    return { stream, onActivity };
  };
}
