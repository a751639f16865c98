/**
 * Lists of permissions: how they are changed, validated and encoded. A list has one entry per resource, which keeps it
 * readable and each grant revocable.
 */
import { compareBytes, utf8 } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import type { FeatureGates } from "../config/cluster-version.ts";
import { isEmptyRange, keyRange } from "../keyspace/key-range.ts";
import { BRANCH_NAME_RULE, isBranchName } from "./branch-name.ts";
import { type Action, ANY, actionsOn, type Permission, type Resource } from "./principal.ts";

/** The maximum length of an S3 object key, and of the other prefixes and names. */
const NAME_BYTES_MAX = 1_024;

export const actionsOf = ({ type }: Pick<Resource, "type">): readonly Action[] => actionsOn[type];

export function withPermission(permissions: readonly Permission[], granted: Permission): readonly Permission[] {
  const { resource } = granted;
  const before = permissionsOn(permissions, resource);
  const actions = [...new Set([...before, granted].flatMap((permission) => permission.actions))];
  const order = actionsOf(resource);
  actions.sort((a, b) => order.indexOf(a) - order.indexOf(b));
  return [...permissions.filter((permission) => !before.includes(permission)), { actions, resource }].sort((a, b) =>
    compareResources(a.resource, b.resource),
  );
}

/** Undefined: none of these actions was granted for exactly this resource, so there is nothing to revoke. */
export function withoutPermission(
  permissions: readonly Permission[],
  revoked: Permission,
): readonly Permission[] | undefined {
  const before = permissionsOn(permissions, revoked.resource);
  if (!before.some(({ actions }) => actions.some((one) => revoked.actions.includes(one)))) return undefined;
  return permissions.flatMap((permission) => {
    if (!before.includes(permission)) return [permission];
    const actions = permission.actions.filter((one) => !revoked.actions.includes(one));
    return actions.length > 0 ? [{ ...permission, actions }] : [];
  });
}

/** A stored list may have several for one resource. */
const permissionsOn = (permissions: readonly Permission[], resource: Resource): readonly Permission[] =>
  permissions.filter((permission) => compareResources(permission.resource, resource) === 0);

function compareResources(a: Resource, b: Resource): number {
  if (a.type !== b.type) return types.indexOf(a.type) - types.indexOf(b.type);
  const byStart = compareBytes(startOf(a), startOf(b));
  return byStart === 0 ? compareBytes(storedResource.encode(a), storedResource.encode(b)) : byStart;
}

function startOf(resource: Resource): Uint8Array {
  if ("key" in resource) return resource.key;
  if ("from" in resource) return resource.from;
  return utf8("name" in resource ? `${resource.name}\0${"prefix" in resource ? resource.prefix : ""}` : "");
}

/** Fails with REQUEST_INVALID or CONFLICT. `operation` completes "Cannot …". Without `features`, all are active. */
export function checkPermissions(
  permissions: readonly Permission[],
  countMax: number,
  operation: string,
  features?: FeatureGates,
): void {
  const problem =
    permissions.length > countMax
      ? `there may be at most ${countMax} permissions`
      : permissions.map(problemOf).find((one) => one !== undefined);
  if (problem !== undefined)
    throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: ${problem}; nothing was changed`);
  if (features?.isActive("branches") === false && permissions.some(({ resource }) => resource.type === "branch")) {
    const why = "permissions on branches need a finalized upgrade; nothing was changed; run `althing upgrade finalize`";
    throw new AlthingError("CONFLICT", `Cannot ${operation}: ${why}`);
  }
}

function problemOf({ actions, resource }: Permission): string | undefined {
  if (actions.length === 0) return "a permission has no actions";
  const valid = actionsOf(resource);
  const unknown = actions.find((action) => !valid.includes(action));
  if (unknown !== undefined) return `the actions on ${resource.type} are ${valid.join(", ")}, and not ${unknown}`;
  if ("key" in resource) return resource.key.length === 0 ? "a key cannot be empty" : undefined;
  if ("from" in resource) return isEmptyRange(resource) ? "the range contains no key" : undefined;
  if (resource.type === "cluster") return undefined;
  if (resource.type === "branch")
    return resource.name === ANY || isBranchName(resource.name) ? undefined : BRANCH_NAME_RULE;
  if (resource.type === "bucket") {
    if (!/^(\*|[a-z0-9][a-z0-9.-]{1,62})$/.test(resource.name))
      return `no bucket can have the name ${resource.name.slice(0, 80)}`;
    const isLong = utf8(resource.prefix).length > NAME_BYTES_MAX;
    return isLong ? `a prefix of more than ${NAME_BYTES_MAX} bytes matches no object` : undefined;
  }
  const { length } = utf8(resource.name);
  return length === 0 || length > NAME_BYTES_MAX ? `a name has 1 to ${NAME_BYTES_MAX} bytes` : undefined;
}

const keysOf = (type: "etcd" | "keyspace") =>
  new c.Codec<c.Variant<Resource, typeof type>>(
    (out, keys) => ("key" in keys ? out.u8(0).bytes(keys.key) : keyRange.write(out.u8(1), keys)),
    (input) => (c.flag.read(input) ? { type, ...keyRange.read(input) } : { type, key: input.bytes() }),
  );

const resources: c.Variants<Resource> = {
  etcd: keysOf("etcd"),
  keyspace: keysOf("keyspace"),
  database: { name: c.text },
  bucket: { name: c.text, prefix: c.text },
  saga: { name: c.text },
  queue: { name: c.text },
  cluster: {},
  branch: { name: c.text },
};
const types = Object.keys(resources);
const storedResource = c.union<Resource>(resources);

/** The actions are bits, in the order of `actionsOf`. */
export const permissionList: c.Codec<readonly Permission[]> = c.list(
  c.pair(storedResource, c.varint).map<Permission>(
    ({ actions, resource }) => [
      resource,
      actionsOf(resource).reduce((sum, action, bit) => sum | (actions.includes(action) ? 1 << bit : 0), 0),
    ],
    ([resource, bits]) => ({ actions: actionsOf(resource).filter((_, bit) => (bits & (1 << bit)) !== 0), resource }),
  ),
);

/** Optional fields are stored as an empty string or as 0. */
export const unlessEmpty = <T extends string | number>(value: T): T | undefined =>
  value === "" || value === 0 ? undefined : value;
