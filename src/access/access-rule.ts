/** What a request needs before it is served, and how long a login lasts. */
import { type Action, CLUSTER, type Resource } from "./principal.ts";

export type Requirement = readonly [action: Action, resource: Resource];

export type AccessRule =
  /** Credentials are ignored, and the principal is anonymous. */
  | "public"
  /** Any valid credentials, or a guest. */
  | "authenticated"
  /** As `authenticated`, and the handler requires the permissions that depend on the request. */
  | "handler"
  | Requirement;

export const MONITOR: Requirement = ["monitor", CLUSTER];

export const OPERATE: Requirement = ["operate", CLUSTER];

export const BACKUP: Requirement = ["backup", CLUSTER];

export const AUDIT: Requirement = ["audit", CLUSTER];

export const MANAGE_USERS: Requirement = ["users", CLUSTER];

/** The lifetime of the token that a login returns. */
export const LOGIN_TTL_MS: number = 12 * 3_600_000;
