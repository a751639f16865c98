/** The settings of a manager, their defaults and checks, and what its parts share. */
import { AlthingError } from "../base/errors.ts";
import type { RunPorts } from "../database/transaction-runner.ts";
import type { Lifetime } from "./lifetime.ts";
import type { LogRows } from "./log/log-rows.ts";
import type { ManagerEvent } from "./manager-api.ts";
import { DEFAULT_NAMESPACE, spaceOf } from "./namespace.ts";
import type { Resource, Resources } from "./resource.ts";
import { BRANCHES_MAX } from "./xid.ts";

/** The settings of a transaction manager. */
export interface ManagerSettings<R extends Resources = Resources> {
  /** The databases and services that transactions can use, by name. */
  readonly resources: R;
  /** Each namespace has its own log, and its own permissions. Default `default`. */
  readonly namespace?: string | undefined;
  /** The name of this manager in `althing tx` and the console. Default: the host name and the process id. */
  readonly name?: string | undefined;
  /** How long outcomes and witnesses are kept. Only time in which a manager runs counts. Default 24 hours. */
  readonly retentionMs?: number | undefined;
  /** How long idempotency keys are kept, counted in the same way. Default 30 days. */
  readonly keyRetentionMs?: number | undefined;
  /** How long `close` waits for running transactions. Default 10 s. */
  readonly shutdownTimeoutMs?: number | undefined;
  /** Receives recoveries and failures, for the application's log. An error that it throws is an unhandled rejection. */
  readonly onEvent?: ((event: ManagerEvent) => void) | undefined;
}

export const settingNames = [
  "resources",
  "namespace",
  "name",
  "retentionMs",
  "keyRetentionMs",
  "shutdownTimeoutMs",
  "onEvent",
] as const;

export interface ManagerContext extends RunPorts {
  readonly rows: LogRows;
  readonly lifetime: Lifetime;
  readonly name: string;
  readonly namespace: string;
  readonly retentionMs: number;
  readonly keyRetentionMs: number;
  readonly emit: (event: ManagerEvent) => void;
}

const DAY_MS = 86_400_000;
export const RETENTION_MS: number = DAY_MS;
export const KEY_RETENTION_MS: number = 30 * DAY_MS;
export const SHUTDOWN_TIMEOUT_MS = 10_000;
/** A shorter retention could delete a witness while a call that needs it is in flight. */
const RETENTION_MS_MIN = 60_000;
const DURATION_MS_MAX = 3_650 * DAY_MS;
export const NAME_CHARS_MAX = 200;

export const isName = (name: unknown): name is string =>
  typeof name === "string" && name !== "" && name.length <= NAME_CHARS_MAX && name.isWellFormed();

/** Throws CONFIG_INVALID, or REQUEST_INVALID for the namespace. */
export function checkSettings(settings: ManagerSettings): void {
  const check = (isValid: boolean, field: string, rule: string): void => {
    const message = `Cannot open the transaction manager: ${field} ${rule}`;
    if (!isValid) throw new AlthingError("CONFIG_INVALID", message, { details: { field } });
  };
  const { resources, name, onEvent, namespace = DEFAULT_NAMESPACE } = settings;
  spaceOf(namespace);
  check(name === undefined || isName(name), "name", `must have 1 to ${NAME_CHARS_MAX} characters`);
  check(onEvent === undefined || typeof onEvent === "function", "onEvent", "must be a function");
  for (const field of ["retentionMs", "keyRetentionMs", "shutdownTimeoutMs"] as const) {
    const min = field === "shutdownTimeoutMs" ? 0 : RETENTION_MS_MIN;
    const value = settings[field] ?? min;
    const isValid = Number.isInteger(value) && value >= min && value <= DURATION_MS_MAX;
    check(isValid, field, `must be an integer from ${min} to ${DURATION_MS_MAX}`);
  }
  const isRecord = typeof resources === "object" && resources !== null && !Array.isArray(resources);
  check(isRecord, "resources", "must be an object with a resource for each name");
  check(Object.keys(resources).length <= BRANCHES_MAX, "resources", `must have at most ${BRANCHES_MAX} entries`);
  for (const [key, resource] of Object.entries(resources)) {
    const field = `resources.${key.slice(0, NAME_CHARS_MAX)}`;
    const has = (method: keyof Resource): boolean => typeof resource?.[method] === "function";
    check(isName(key), field, `needs a name of 1 to ${NAME_CHARS_MAX} characters`);
    for (const method of ["prepare", "commit", "rollback", "recover"] as const)
      check(has(method), field, `has no method ${method}; a pool must be wrapped, as in postgresResource(pool)`);
    check(has("identify") || !has("commitOnePhase"), field, "has commitOnePhase, and so needs identify");
    check(resource.kind === undefined || isName(resource.kind), `${field}.kind`, "must be a short string");
  }
}
