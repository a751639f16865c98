/**
 * Holds back the first calls of an application until its node has reached a majority. The instances of an application
 * do not start at the same time, and each of them usually begins with a migration or a read.
 *
 * `start()` itself does not wait, so that one process can start several members in turn.
 *
 * start-gate/opens-once. The gate opens at the first linearizable read, after `WAIT_MS`, or when the node closes or
 *     fails. From then on a call without a majority fails as on any node, with the names of the unreachable members.
 * start-gate/cancelled-stays-undone. A call whose signal or timeout ends its wait does not run later.
 */
import { constantDelay } from "../base/backoff.ts";
import { Deferred } from "../base/deferred.ts";
import { clock } from "../client/clock.ts";
import type { SqlService } from "../client/sql/sql-service.ts";
import type { NodeConfig } from "../config/node-config.ts";
import { EtcdError } from "../coordination/etcd-error.ts";
import * as m from "../coordination/messages.ts";
import type { FileService } from "../fs/files/file-service.ts";
import type { InodeService } from "../fs/inodes/inode-service.ts";
import { type WaitOptions, withDeadline } from "../ports/deadline.ts";
import { Retries } from "../ports/retry.ts";
import type { CoordinationServices, NodeServices } from "./services.ts";

const WAIT_MS = 60_000;
const RETRY_MS = 100;
const PROBE_MS = 1_000;

type Method = (...args: readonly unknown[]) => Promise<unknown>;

export class StartGate {
  readonly #isNeeded: boolean;
  /** Undefined: the gate is open. */
  #opening: Deferred<void> | undefined;

  /** Without other members the gate is open, and wraps nothing. */
  constructor({ initialMembers }: NodeConfig) {
    this.#isNeeded = initialMembers?.length !== 1;
    this.#opening = this.#isNeeded ? new Deferred() : undefined;
  }

  /** Undefined: the gate is open. */
  readonly opened = (): Promise<void> | undefined => this.#opening?.promise;

  files(service: FileService): FileService {
    return this.#before(service, { call: 2, write: 3, open: 1 });
  }

  inodes(service: InodeService): InodeService {
    return this.#before(service, { call: 2, write: 2, read: 1 });
  }

  /** Begins to probe. `db` and `files` must already use this gate. */
  services(node: NodeServices): NodeServices {
    if (!this.#isNeeded) return node;
    const { coordination } = node;
    void Promise.race([untilReadable(coordination), node.failed]).finally(() => this.#open());
    return {
      ...this.#before(node, { keyspace: 1, branchAdmin: 1, subscribe: 1 }),
      coordination: {
        ...coordination,
        kv: this.#before(coordination.kv, { range: 1, put: 1, deleteRange: 1, txn: 1, compact: 1 }),
        leases: this.#before(coordination.leases, { grant: 1, revoke: 1, keepAlive: 1, timeToLive: 1, list: 0 }),
        locks: this.#before(coordination.locks, { lock: 1, unlock: 1 }),
        elections: this.#before(coordination.elections, { campaign: 1, proclaim: 1, leader: 1, resign: 1 }),
      },
      sql: this.#sql(node.sql),
      pg: this.#before(node.pg, { write: 2, close: 1 }),
      close: () => {
        const closed = node.close();
        this.#open(); // the waiting calls fail with CLOSED
        return closed;
      },
    };
  }

  #sql(service: SqlService): SqlService {
    return {
      // The caller of `open` closes the session if it no longer waits.
      open: (options) => this.#after({}, () => service.open(options)),
      run: (request, signal) => this.#after({ signal }, () => service.run(request, signal)),
      close: (session) => service.close(session),
    };
  }

  #open(): void {
    this.#opening?.resolve();
    this.#opening = undefined;
  }

  /** start-gate/cancelled-stays-undone */
  #after<T>(options: WaitOptions, call: () => Promise<T>): Promise<T> {
    const opened = this.opened();
    if (opened === undefined) return call();
    return withDeadline(clock, "reach a majority of the cluster", options, () => opened).then(call);
  }

  /** `methods` has the position of each method's options among its arguments. */
  #before<T extends object>(service: T, methods: { readonly [Name in keyof T]?: number }): T {
    if (!this.#isNeeded) return service;
    const wrappers = new Map<unknown, unknown>();
    const wrap = (method: Method, at: number | undefined): Method =>
      at === undefined ? method : (...args: readonly unknown[]) => this.#after(args[at] ?? {}, () => method(...args));
    return new Proxy(service, {
      get(target, name) {
        const value: unknown = Reflect.get(target, name);
        if (typeof value !== "function") return value;
        // It is a method of T.
        if (!wrappers.has(name)) wrappers.set(name, wrap((value as Method).bind(target), methods[name as keyof T]));
        return wrappers.get(name);
      },
    });
  }
}

async function untilReadable({ kv }: CoordinationServices): Promise<void> {
  const request = m.RangeRequest.make({ key: Uint8Array.of(0), countOnly: true });
  const retries = new Retries({ clock }, { ...constantDelay(RETRY_MS), timeoutMs: WAIT_MS });
  for (;;) {
    const error = await kv.range(request, { timeoutMs: PROBE_MS }).catch((thrown: unknown) => thrown);
    const isTransient = error instanceof EtcdError && error.retry !== "never" && error.code !== "CLOSED";
    if (!isTransient || !(await retries.wait())) return;
  }
}
