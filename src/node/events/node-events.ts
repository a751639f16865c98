/** Wires the subscriptions and the dispatcher of one node. */
import { assert } from "../../base/assert.ts";
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import type { OpenObjectStore } from "../../fs/objects/database-object-store.ts";
import type { Ports } from "../../ports/ports.ts";
import type { SqlServer } from "../../sql/contract/sql-session.ts";
import type { BranchKeyspace } from "../branches/branch.ts";
import type { AlthingNode } from "../node.ts";
import { EventDispatcher, type EventDispatcherOptions } from "./event-dispatcher.ts";
import { Subscriptions } from "./subscriptions.ts";
import { tableLogs } from "./table-logs.ts";
import { WebhookTokens } from "./webhook-tokens.ts";

export interface NodeEventsOptions extends Pick<EventDispatcherOptions, "outbound" | "bodyOf" | "checkOwner"> {
  readonly node: AlthingNode;
  readonly ports: Pick<Ports, "clock" | "random" | "observer" | "kernels">;
  readonly sql: Pick<SqlServer, "open">;
  /** The keyspace comes from `prepareBranch`. Default: the events of `main`. */
  readonly branch?: { readonly keyspace: BranchKeyspace; readonly objects: OpenObjectStore } | undefined;
}

export interface NodeEvents {
  readonly subscriptions: Subscriptions;
  readonly dispatcher: EventDispatcher;
  close(): void;
}

export function openEvents({ node, ports, sql, branch, ...calls }: NodeEventsOptions): NodeEvents {
  const { keyspace, objects } = branch ?? { keyspace: node.keyspace, objects: node.files?.objects };
  assert(keyspace !== undefined && objects !== undefined, "an acceptor has no events");
  const { database, service } = keyspace;
  const shared = { database, logs: new ChangeLogs(service, ports), directory: node.coordination.directory };
  const subscriptions = new Subscriptions({
    ...shared,
    tables: tableLogs(sql),
    features: node.version,
    tokens: new WebhookTokens(ports, node),
  });
  const dispatcher = new EventDispatcher({
    ...shared,
    ...calls,
    ports: { ...ports, tasks: branch === undefined ? node.tasks : undefined },
    isBranch: branch !== undefined,
    subscriptions,
    hasKeyspace: () => branch !== undefined || keyspace.tabletCount > 0,
    meta: node.group,
    encryption: objects.encryption,
  });
  return { subscriptions, dispatcher, close: () => dispatcher.close() };
}
