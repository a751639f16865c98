/**
 * The permissions of a job, derived from its header (design/transactions.md#reserved-rows). Nodes check them at
 * submission and while it runs.
 *
 * job-access/within-submitter. A job runs only while its submitter may submit to its queue, read its inputs and write
 *     its output. The token of its tasks is the submitter's, narrowed to these inputs and this output.
 * job-access/cluster-paths. A job names no path on a node's own disk. Its master is not confined.
 * job-access/confined-or-admin. A node that cannot confine jobs runs only those of administrators.
 * job-access/no-guest-task. A task with the network runs as the node's operating system user and reaches its port,
 *     where it would be a guest with all data. So a node that admits guests runs such jobs only for
 *     administrators.
 */
import type { Authorizer } from "../access/authorizer.ts";
import { type Action, ANY, GUEST, type Permission, type Principal, type Resource } from "../access/principal.ts";
import { AlthingError } from "../base/errors.ts";
import { defaultLimits } from "../config/limits.ts";
import { encodeKey, encodeSpan } from "../database/database-key.ts";
import type { Confinement } from "../host/job-sandbox.ts";
import { type JobHeader, queueOf } from "../mapreduce/cluster/job-rows.ts";
import { fixedPart, type StorageLocation } from "../mapreduce/job-storage.ts";
import { keyPrefix } from "../mapreduce/row-output.ts";
import { isSqlPath, queryOf, tableNameOf } from "../mapreduce/sql-locations.ts";

/** The permissions of a token are in an HTTP header. Longer lists of prefixes are replaced by their common part. */
const PREFIX_CHARS_MAX = 2_000;

export interface JobSite {
  readonly confinement: Confinement | undefined;
  /** The node admits guests unless authentication is enabled. */
  readonly hasGuestAccess: boolean;
  readonly operation: string;
}

/** Returns the error with which the principal is denied the job, or undefined. Throws for invalid paths. */
export async function denialOf(
  access: Authorizer,
  principal: Principal,
  header: JobHeader,
  { confinement, hasGuestAccess, operation }: JobSite,
): Promise<AlthingError | undefined> {
  const required = [
    queuePermission(header),
    ...dataPermissions(header),
    ...rowPermissions(header),
    ...tablePermissions(header, ["connect"]),
  ];
  const isUnconfined = (): boolean => confinement?.type === "none" && !access.isAdministrator(principal);
  const couldBeGuest = (): boolean =>
    hasGuestAccess && needsNetwork(header) && access.isAuthenticated(GUEST) && !access.isAdministrator(principal);
  const isAllowed = missingOf(access, principal, required) === undefined && !isUnconfined() && !couldBeGuest();
  await access.whenCurrent(principal, isAllowed);
  const missing = missingOf(access, principal, required);
  if (missing !== undefined) return access.denial(principal, operation, missing); // job-access/within-submitter
  if (couldBeGuest()) {
    const cause = "with the network its tasks could use all data as guests, so only administrators may submit it";
    // job-access/no-guest-task
    return access.denial(principal, operation, `${cause}; \`althing auth enable\` ends guest access`);
  }
  if (confinement?.type !== "none" || !isUnconfined()) return undefined;
  const cause = `a node cannot confine jobs (${confinement.reason}), so only administrators may submit them`;
  // job-access/confined-or-admin
  return access.denial(principal, operation, `${cause}; \`althing status\` names the node`);
}

export function missingOf(
  access: Authorizer,
  principal: Principal,
  required: readonly Permission[],
): readonly [Action, Resource] | undefined {
  for (const { actions, resource } of required) {
    const action = actions.find((one) => !access.allow(principal, one, resource));
    if (action !== undefined) return [action, resource];
  }
  return undefined;
}

/** job-access/within-submitter: the restriction of the job's tokens. */
export function taskPermissions(header: JobHeader): readonly Permission[] {
  // A view or a query is read in an SQL session.
  const needed = dataPermissions(header).map(
    (one): Permission => (one.resource.type === "database" ? { ...one, actions: ["connect", "read"] } : one),
  );
  const all = [...new Map(needed.map((one) => [JSON.stringify(one), one])).values()];
  const prefixOf = ({ resource }: Permission): string => ("prefix" in resource ? resource.prefix : "");
  if (all.reduce((sum, one) => sum + prefixOf(one).length + 32, 0) <= PREFIX_CHARS_MAX) return all;
  const groups = Map.groupBy(all, ({ actions, resource }) =>
    JSON.stringify([actions, resource.type === "bucket" ? [resource.name] : resource]),
  );
  return [...groups.values()].flatMap(([first, ...others]): readonly Permission[] => {
    if (first?.resource.type !== "bucket") return first === undefined ? [] : [first];
    const prefix = others.map(prefixOf).reduce(commonPrefix, first.resource.prefix);
    return [{ actions: first.actions, resource: { ...first.resource, prefix } }];
  });
}

/** The restriction of the master's token. SQL checks the submitter's privileges on the output table. */
export const masterPermissions = (header: JobHeader): readonly Permission[] => [
  ...taskPermissions(header),
  ...tablePermissions(header, ["connect", "read", "write", "ddl"]),
];

const tablePermissions = ({ sink }: JobHeader, actions: readonly Action[]): readonly Permission[] =>
  sink?.type === "keyspace" ? [{ actions, resource: { type: "database", name: tableNameOf(sink.path).database } }] : [];

/** The submitter creates the directory, and the nodes remove it. */
export const stagingPermission = (staging: string): Permission =>
  onFiles(["read", "write", "delete", "list"], `${staging}/`);

/** `path`: a key prefix as JSON, `table:NAME`, or `query:SELECT …`. */
export function rowInput(path: string): Resource {
  if (isSqlPath(path)) return { type: "database", name: queryOf(path).database };
  const prefix = keyPrefix(path);
  return { type: "keyspace", ...encodeSpan("scan", prefix.length === 0 ? {} : { prefix }, defaultLimits.keyBytesMax) };
}

const locationsOf = ({ inputs, stages }: JobHeader): readonly StorageLocation[] => [
  ...inputs.flat(2).filter((location) => location !== null),
  ...stages.flatMap(({ sideFiles }) => Object.values(sideFiles).map(({ type, file }) => ({ type, path: file.path }))),
];

/** The master lists `s3://` input and writes such output, so these need the permission even if the header denies it. */
export const needsNetwork = (header: JobHeader): boolean =>
  header.network === true || header.sink?.type === "s3" || locationsOf(header).some(({ type }) => type === "s3");

const queuePermission = (header: JobHeader): Permission => ({
  actions: needsNetwork(header) ? ["submit", "network"] : ["submit"],
  resource: { type: "queue", name: queueOf(header) },
});

function dataPermissions(header: JobHeader): readonly Permission[] {
  const { output, staging } = header;
  if (output.type !== "cluster") throw notInCluster(output);
  return [
    stagingPermission(staging),
    onFiles(["write", "list"], `${output.path}/`),
    ...locationsOf(header).flatMap(inputPermissions),
  ];
}

function inputPermissions(location: StorageLocation): readonly Permission[] {
  const { type, path } = location;
  switch (type) {
    case "cluster":
      if (path.includes("*")) return [onFiles(["read", "list"], fixedPart(path))];
      return [onFiles(path.endsWith("/") || !path.includes("/") ? ["read", "list"] : ["read"], path)];
    case "keyspace":
      return [{ actions: ["read"], resource: rowInput(path) }];
    case "s3":
      return [];
    case "local":
      throw notInCluster(location); // job-access/cluster-paths
  }
}

/** The master writes output rows together with its own, so they are not in the token. */
function rowPermissions({ rows, pointer }: JobHeader): readonly Permission[] {
  if (rows === null) return [];
  const { keyBytesMax } = defaultLimits;
  const range = encodeSpan("write", { prefix: keyPrefix(rows) }, keyBytesMax);
  const output: Permission = { actions: ["read", "write"], resource: { type: "keyspace", ...range } };
  if (pointer === undefined) return [output];
  const key = encodeKey("use the pointer", keyPrefix(pointer), keyBytesMax);
  return [output, { actions: ["write"], resource: { type: "keyspace", key } }];
}

function onFiles(actions: readonly Action[], path: string): Permission {
  const [name = "", ...parts] = path.split("/");
  // A client that normalizes `..` in a URL would reach another path than the one that was checked.
  if (name === "" || name === ANY || [name, ...parts].some((part) => part === "." || part === ".."))
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot use ${path.slice(0, 256)} in a job: it is not a path in a bucket`,
    );
  return { actions, resource: { type: "bucket", name, prefix: parts.join("/") } };
}

function commonPrefix(a: string, b: string): string {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return a.slice(0, length).replace(/[\ud800-\udbff]$/, "");
}

const notInCluster = ({ path }: StorageLocation): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot run the job on the nodes: ${path.slice(0, 256)} is not in the cluster`);
