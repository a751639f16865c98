/** The ready-made roles, and what each action allows. */

import type { ActionOn, ResourceType } from "../../src/access/principal.ts";
import type { PermissionJson } from "../../src/api/permission-json.ts";
import type { RoleJson } from "../../src/api/users.ts";
import { call } from "./request.ts";

const on = <Type extends ResourceType>(type: Type, ...actions: readonly ActionOn<Type>[]): PermissionJson => ({
  actions,
  resource: type === "cluster" ? type : `${type}:*`,
});

const watching = [on("queue", "read"), on("cluster", "monitor"), on("branch", "connect")];

/** Each becomes an ordinary role when it is first granted. */
export const readyRoles: readonly (RoleJson & { readonly description: string })[] = [
  {
    name: "read-only",
    description: "Sees the overview and all data, in every branch. Changes nothing.",
    permissions: [
      ...[on("etcd", "read"), on("keyspace", "read"), on("database", "connect", "read")],
      ...[on("bucket", "read", "list"), on("saga", "read"), ...watching],
    ],
  },
  {
    name: "read-write",
    description: "Also changes rows, keys and files, and operates sagas. No DDL, new buckets or jobs.",
    permissions: [
      ...[on("etcd", "read", "write"), on("keyspace", "read", "write"), on("database", "connect", "read", "write")],
      ...[on("bucket", "read", "write", "delete", "list"), on("saga", "read", "start", "signal"), ...watching],
    ],
  },
];

/** Creates the role if it is a ready-made one that `existing` lacks. */
export async function provideRole(name: string, existing: readonly RoleJson[]): Promise<void> {
  const ready = readyRoles.find((role) => role.name === name);
  if (ready === undefined || existing.some((role) => role.name === name)) return;
  await call("POST roles", { name, permissions: ready.permissions });
}

export const permissionText = ({ actions, resource }: PermissionJson): string => `${actions.join(",")} ${resource}`;

/** A role with the name of a ready-made one may have been changed, and then shows what it really allows. */
export function descriptionOf({ name, permissions }: RoleJson): string {
  const textOf = (list: readonly PermissionJson[]): string => list.map(permissionText).sort().join("; ");
  const ready = readyRoles.find((role) => role.name === name && textOf(role.permissions) === textOf(permissions));
  return ready?.description ?? (permissions.length === 0 ? "No permissions." : textOf(permissions));
}

export interface ResourceKind<Action extends string = string> {
  readonly title: string;
  /** Examples of names. Undefined: the resource has no name. */
  readonly names?: string;
  /** What each action allows, and the actions without which it is of little use. */
  readonly actions: Readonly<Record<Action, readonly [allows: string, ...implied: Action[]]>>;
}

export const resourceKinds: { readonly [Type in ResourceType]: ResourceKind<ActionOn<Type>> } = {
  database: {
    title: "SQL database",
    names: "shop, or * for all",
    actions: {
      connect: ["Open a session"],
      read: ["Query all tables", "connect"],
      write: ["Insert, update and delete rows", "connect", "read"],
      ddl: ["Create, alter and drop objects, and the database", "connect", "read"],
    },
  },
  bucket: {
    title: "Files",
    names: "photos, a folder such as photos/2024/, or * for all",
    actions: {
      list: ["List files"],
      read: ["Download files"],
      write: ["Upload and replace files"],
      delete: ["Delete files"],
      manage: ["Create, configure and delete the bucket"],
    },
  },
  etcd: {
    title: "etcd keys",
    names: "A key, a prefix such as /app/*, a range such as a..b, or * for all",
    actions: { read: ["Read, list and watch keys"], write: ["Write and delete keys"] },
  },
  keyspace: {
    title: "Keys of transactions",
    names: 'A prefix such as orders* or ["orders"]*, or * for all',
    actions: { read: ["Get and scan keys"], write: ["Write, delete and lock keys"] },
  },
  saga: {
    title: "Sagas",
    names: "order, NAMESPACE/order, NAMESPACE/*, or * for all",
    actions: {
      read: ["See runs"],
      start: ["Start runs"],
      signal: ["Approve, pause, resume and cancel runs", "read"],
      work: ["Execute the runs of a whole namespace, and change its schedules"],
    },
  },
  queue: {
    title: "Job queue",
    names: "default, or * for all",
    actions: {
      read: ["See jobs and their logs"],
      submit: ["Run jobs, which are programs"],
      cancel: ["Cancel the jobs of others"],
      network: ["Run jobs with access to the network", "submit"],
    },
  },
  branch: {
    title: "Branch",
    names: "pr-142, or * for all",
    actions: { connect: ["Use the other permissions in the branch too"] },
  },
  cluster: {
    title: "Cluster",
    actions: {
      monitor: ["See the overview, tablets and sessions"],
      operate: ["Manage branches, tablets, nodes and sessions"],
      audit: ["Read the audit log"],
      backup: ["Make backups and compare branches, which reads all data"],
      users: ["Manage users and roles, and so obtain every permission"],
      members: ["Add and remove nodes, and so obtain every permission"],
    },
  },
};
