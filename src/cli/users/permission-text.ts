/** Parses and formats permissions, as in `read,list bucket:photos/2024/`. The node validates them. */
import { InvalidArgumentError } from "commander";

/** A permission as the API takes and returns it (`api/permission-json.ts`). */
export interface PermissionJson {
  readonly actions: readonly string[];
  readonly resource: string;
}

/** A resource without a type is a bucket. */
export function permissionOf(actions: string, resource: string): PermissionJson {
  const hasType = resource === "cluster" || /^\w+:/.test(resource);
  return { actions: actions.split(","), resource: hasType ? resource : `bucket:${resource}` };
}

/** For a repeatable option whose value is `ACTIONS RESOURCE`. */
export function collectPermission(text: string, before: readonly PermissionJson[] = []): readonly PermissionJson[] {
  const [, actions, resource] = /^(\S+) +(.+)$/s.exec(text) ?? [];
  if (actions === undefined || resource === undefined)
    throw new InvalidArgumentError("It must be actions and a resource, as in 'read,write etcd:/app/*'.");
  return [...before, permissionOf(actions, resource)];
}

export function showPermission({ actions, resource }: PermissionJson): string {
  return `${actions.join(",")} ${resource}`;
}

export const RESOURCES_HELP = `
Resources and their actions (or: all):
  etcd:KEY  etcd:PREFIX*  etcd:FROM..TO     read, write
  keyspace:PREFIX*  keyspace:["tuple"]*     read, write
  database:NAME                             connect, read, write, ddl
  bucket:NAME[/PREFIX], or NAME[/PREFIX]    read, write, delete, list, manage
  saga:[NAMESPACE/]NAME                     read, start, signal
  saga:NAMESPACE/*                          read, start, signal, work
  queue:NAME                                read, submit, cancel, network
  branch:NAME                               connect
  cluster                                   monitor, operate, backup, users, members, audit
NAME may be *. Quote a resource that contains * or [.`;
