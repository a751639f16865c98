/**
 * The routes that only the console uses. They are not a public API and may change in any release.
 *
 * console/same-origin. Browsers can call them only from the node's own origin (`http/origin-guard.ts`). A GET never
 *     changes state.
 */

import { OPERATE } from "../../access/access-rule.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Store } from "../../coordination/store/store.ts";
import { isCustomerMark } from "../../fs/encryption/object-encryption.ts";
import { bucketAndPrefix } from "../../fs/files/file-path.ts";
import type { ObjectVersion } from "../../fs/objects/object-store.ts";
import type { SqlServer } from "../../sql/contract/sql-session.ts";
import type { TrustedProxies } from "../../wire/trusted-proxies.ts";
import { fields, integer, oneOf, parseRequest, text } from "../api/fields.ts";
import type { FileGuard } from "../api/file-guard.ts";
import type { ApiRoute } from "../api/route.ts";
import { type DevControl, devActions } from "./dev-control.ts";
import { keyRoutes } from "./key-routes.ts";
import { sqlRoutes } from "./sql-routes.ts";

export interface ConsoleRoutesOptions {
  readonly store?: Store | undefined;
  readonly access: Authorizer;
  readonly proxies: TrustedProxies;
  readonly guard?: FileGuard | undefined;
  readonly dev?: DevControl | undefined;
  /** Undefined on a node without SQL. */
  readonly sql?: SqlServer | undefined;
}

export interface VersionRow
  extends Pick<ObjectVersion, "byteCount" | "modifiedMs" | "etag" | "isLatest" | "isDeleteMarker"> {
  readonly version: string | null;
  readonly encryption?: "SSE-S3" | "SSE-C" | undefined;
  /** Omitted without the permission to read it. */
  readonly lock?: ObjectVersion["lock"];
}

const VERSIONS_MAX = 200;
const pathFields = fields({ path: text });
const devFields = fields({ action: oneOf(devActions), node: integer(1) });

export function consoleRoutes({ store, access, proxies, guard, dev, sql }: ConsoleRoutesOptions): readonly ApiRoute[] {
  return [
    ...(store === undefined ? [] : keyRoutes(store, access)),
    ...(guard === undefined ? [] : [versionsRoute(guard)]),
    ...(dev === undefined ? [] : [devRoute(dev)]),
    ...(sql === undefined ? [] : sqlRoutes({ sql, access, proxies })),
  ];
}

/** Lists the versions of one file, newest first. */
function versionsRoute(guard: FileGuard): ApiRoute {
  return {
    method: "POST",
    path: "console/versions",
    rule: "handler",
    handle: async ({ input, request, principal }) => {
      const { path } = parseRequest(pathFields, input, "list the versions");
      await guard.check(request, principal, [["s3:ListBucketVersions", path]]);
      const { bucket, key } = bucketAndPrefix("list the versions of", path);
      const page = await guard.objects.listVersions({ bucket, prefix: key, limit: VERSIONS_MAX });
      const lockAccesses = [
        ["s3:GetObjectRetention", path],
        ["s3:GetObjectLegalHold", path],
      ] as const;
      const showsLocks =
        page.versions.some(({ lock }) => lock !== undefined) &&
        (await guard.check(request, principal, lockAccesses).then(() => true, falseIfDenied));
      const versions = page.versions
        .filter((one) => one.key === key)
        .map(
          ({ versionId, byteCount, modifiedMs, etag, isLatest, isDeleteMarker, lock, encryption }): VersionRow => ({
            ...{ version: versionId, byteCount, modifiedMs, etag, isLatest, isDeleteMarker },
            encryption: encryption === undefined ? undefined : isCustomerMark(encryption) ? "SSE-C" : "SSE-S3",
            ...(showsLocks && { lock }),
          }),
        );
      return { versions };
    },
  };
}

function falseIfDenied(error: unknown): false {
  if (hasCode(error, "ACCESS_DENIED")) return false;
  throw error;
}

/** Injects a fault. The supervisor applies it asynchronously, and later node reports show the result. */
function devRoute(dev: DevControl): ApiRoute {
  return {
    method: "POST",
    path: "console/dev",
    rule: OPERATE,
    handle: async ({ input }) => {
      const { action, node } = parseRequest(devFields, input, "control the node");
      if (dev.states[node] === undefined) {
        throw new AlthingError(
          "NOT_FOUND",
          `Cannot ${action} node ${node}: althing dev did not start a node with this id`,
        );
      }
      dev.request(action, node);
      return {};
    },
  };
}
