/** What a request needs before it is served. */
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
