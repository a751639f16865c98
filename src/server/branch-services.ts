/**
 * The services of one keyspace on one node: SQL, files and events. `main` and every branch get them from the same code.
 *
 * branch-services/own-keyspace. The services of a branch are given only that branch's transactions, files, roles and
 *     authorizer. So nothing that they run, such as a trigger, can reach another keyspace.
 */
import type { Authorizer } from "../access/authorizer.ts";
import { NODE } from "../access/principal.ts";
import type { SqlRoleStore } from "../access/sql-roles.ts";
import { lazy } from "../base/lazy.ts";
import { StoredFiles } from "../fs/files/stored-files.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeOutbound } from "../host/outbound/node-outbound.ts";
import { rangesOverlap } from "../keyspace/key-range.ts";
import type { BranchKeyspace } from "../node/branches/branch.ts";
import { type NodeEvents, type NodeEventsOptions, openEvents } from "../node/events/node-events.ts";
import type { NodeFiles } from "../node/files/node-files.ts";
import type { AlthingNode } from "../node/node.ts";
import type { Ports } from "../ports/ports.ts";
import { eventMessage } from "../protocols/s3/event-messages.ts";
import type { QueryPeers } from "../sql/contract/activity.ts";
import { type LazySqlOptions, LazySqlServer } from "./lazy-sql-server.ts";
import { ChangeLogUpkeep } from "./monitoring/change-log-upkeep.ts";

/** What the services of all keyspaces share. */
export interface SharedParts {
  readonly node: AlthingNode;
  readonly ports: Ports;
  readonly sql: Omit<LazySqlOptions, "transactions">;
  /** The URL of the public port, once it is open. */
  readonly endpoint: () => string | undefined;
}

/** branch-services/own-keyspace */
export interface BranchParts extends Pick<NodeFiles, "objects" | "inodes"> {
  readonly keyspace: BranchKeyspace;
  readonly access: Authorizer;
  readonly roles: SqlRoleStore;
}

export interface BranchServices extends BranchParts {
  readonly sql: LazySqlServer;
  /** The file API for the application that embeds the node. */
  readonly files: StoredFiles;
  readonly events: NodeEvents;
  readonly changeLogs: ChangeLogUpkeep;
}

export interface SqlParts extends Pick<LazySqlOptions, "subscriptions"> {
  readonly queryPeers: QueryPeers;
  /** For a branch: the server of `main`, and what must have happened before SQL uses the branch's sagas. */
  readonly main?: LazySqlServer;
  readonly beforeSagas?: () => Promise<void>;
}

export function openSql(
  { node, ports, sql }: SharedParts,
  { keyspace, objects, access, roles }: BranchParts,
  { queryPeers, main, beforeSagas, subscriptions }: SqlParts,
): LazySqlServer {
  const options: LazySqlOptions = {
    ...{ ...sql, queryPeers, roles, subscriptions },
    transactions: keyspace.service,
    branch: access.branch,
    tasks: main === undefined ? node.tasks : undefined,
    files: lazy(async () => new (await import("../services/sql-files.ts")).NodeSqlFiles(objects, access)),
    sagas: lazy(async () => {
      await beforeSagas?.();
      return new (await import("../services/sql-sagas.ts")).NodeSqlSagas(keyspace.database, access, ports);
    }),
    placement: (range) =>
      keyspace.descriptors
        .filter((tablet) => rangesOverlap(tablet.range, range))
        .map(({ tablet, range: { from }, replicas }) => ({ tablet, from, nodes: replicas })),
    loadBuckets: async () => {
      const { SessionBuckets } = await import("../services/session-buckets.ts");
      return (client) => new SessionBuckets(objects, access, client);
    },
  };
  return new LazySqlServer(options, main);
}

/** The caller closes `sql`, and calls `stopServices`. */
export function startServices(shared: SharedParts, parts: BranchParts, sql: LazySqlServer): BranchServices {
  const { node, ports } = shared;
  const { keyspace, objects, access } = parts;
  const isMain = access.branch === undefined;
  // A read would create the keyspace.
  const isResponsible = (): boolean => node.group.leader === node.group.nodeId && keyspace.tabletCount !== 0;
  const tasks = isMain ? node.tasks : undefined;
  const changeLogs = new ChangeLogUpkeep({ ...ports, tasks }, keyspace.service, isResponsible);
  const checkOwner: NodeEventsOptions["checkOwner"] = async (subscription, written) =>
    (await import("../services/subscription-access.ts")).checkOwner({ access, objects, sql }, subscription, written);
  const events = openEvents({
    ...{ node, ports, sql, checkOwner, bodyOf: eventMessage },
    outbound: new NodeOutbound({ allowPrivate: true }), // event-access/webhooks
    ...(isMain ? {} : { branch: { keyspace, objects } }),
  });
  const loadBrowserCalls = async () =>
    (await import("../protocols/s3/browser-calls.ts")).browserCalls(access, NODE, shared.endpoint());
  const files = new StoredFiles(objects, nodeKernels).withBrowserCalls(loadBrowserCalls);
  return { ...parts, sql, files, events, changeLogs };
}

export function stopServices({ events, changeLogs }: BranchServices): void {
  events.close();
  changeLogs.task.stop();
}
