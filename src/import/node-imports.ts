/**
 * Imports and subscriptions on one node. The leader of the meta group runs them. All state is in rows, so a new leader
 * continues where the previous one stopped. The code that uses PostgreSQL's driver is loaded on first use.
 */
import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import { lazy } from "../base/lazy.ts";
import { type FeatureGates, featureVersions } from "../config/cluster-version.ts";
import { CallService } from "../group/peers/node-calls.ts";
import { defineCall } from "../group/peers/typed-call.ts";
import type { AlthingNode } from "../node/node.ts";
import type { Keyspace } from "../node/tablets/keyspace.ts";
import { BackgroundTask } from "../ports/background-task.ts";
import type { Ports } from "../ports/ports.ts";
import type { SqlSubscriptions } from "../sql/contract/import-session.ts";
import type { AdminEnvironment } from "./attempt.ts";
import type { ImportAdmin } from "./import-admin.ts";
import { ImportRows, isRunnable } from "./import-rows.ts";
import type { JobSupervisor } from "./job-supervisor.ts";
import type { ImportSql } from "./target-session.ts";

const nothing = c.trailing(c.json<null>());
const wakeCall = defineCall(CallService.imports, nothing, nothing);

const ELECTED_MS = 1_000;
/** In case a request to wake the leader is lost. */
const IDLE_MS = 300_000;

export function checkImportVersion(gates: FeatureGates): void {
  if (gates.isActive("imports")) return;
  const reason = `it needs cluster version ${featureVersions.imports}; finalize the upgrade`;
  throw new AlthingError("REQUEST_INVALID", `Cannot copy from PostgreSQL: ${reason}`);
}

export class NodeImports {
  readonly admin: () => Promise<ImportAdmin>;
  readonly subscriptions: () => Promise<SqlSubscriptions>;
  readonly #env: AdminEnvironment;
  readonly #task: BackgroundTask;
  readonly #running = new Map<string, JobSupervisor>();
  readonly #stopListening: () => void;
  /** Aborts when this node stops being the leader. */
  #term: AbortController | undefined;

  constructor(node: AlthingNode, keyspace: Keyspace, ports: Ports, sql: ImportSql) {
    const { group: meta } = node;
    const { calls } = keyspace;
    this.#task = new BackgroundTask(
      { ...ports, tasks: node.tasks },
      {
        name: "imports",
        // A read would create the keyspace.
        step: async () => (keyspace.tabletCount > 0 ? await this.#step() : "idle"),
        intervalMs: () => (this.#term === undefined ? undefined : IDLE_MS),
        backlog: () => this.#running.size,
      },
    );
    const env: AdminEnvironment = {
      ...{ sql, access: node.access, signal: this.#task.signal },
      rows: new ImportRows(keyspace.database, ports, () => node.clusterSecret),
      checkVersion: () => checkImportVersion(node.version),
      wake: () => {
        if (meta.leader !== undefined) wakeCall.notify(calls, meta.leader, undefined);
      },
    };
    this.#env = env;
    this.admin = lazy(async () => new (await import("./import-admin.ts")).ImportAdmin(env));
    this.subscriptions = lazy(async () => new (await import("./subscriptions.ts")).NodeSubscriptions(env));
    wakeCall.handle(calls, () => {
      this.#task.wake();
      return Promise.resolve(undefined);
    });
    const onChange = (): void => {
      if (meta.isReadyLeader === (this.#term !== undefined)) return;
      this.#term?.abort();
      this.#term = meta.isReadyLeader ? new AbortController() : undefined;
      if (meta.isReadyLeader) this.#task.wake(ELECTED_MS);
    };
    this.#stopListening = meta.onChange(onChange);
    onChange();
  }

  close(): void {
    this.#stopListening();
    this.#task.stop();
    this.#term?.abort();
  }

  async #step(): Promise<"idle"> {
    const signal = this.#term?.signal;
    if (signal === undefined) return "idle";
    for (const supervisor of this.#running.values()) supervisor.refresh();
    for (const { id, name } of (await this.#env.rows.jobs()).filter(isRunnable)) {
      if (this.#running.has(id)) continue;
      const { JobSupervisor } = await import("./job-supervisor.ts");
      const report = (error: unknown): void => this.#task.reportError(error, { import: name });
      const supervisor = new JobSupervisor(this.#env, id, signal, report);
      this.#running.set(id, supervisor);
      void supervisor.done.catch(report).finally(() => {
        this.#running.delete(id);
        this.#task.wake(ELECTED_MS);
      });
    }
    return "idle";
  }
}
