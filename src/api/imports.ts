/** Imports from PostgreSQL, and subscriptions of SQL. No response contains a password or a key. */

import * as v from "valibot";
import { MANAGE_USERS, MONITOR } from "../access/access-rule.ts";
import { fields, flag, integer, list, nullable, number, oneOf, optional, record, text, textUpTo } from "./fields.ts";
import { route } from "./route.ts";

export const sslModes = ["disable", "prefer", "require", "verify-ca", "verify-full"] as const;

const name = v.pipe(
  textUpTo(63),
  v.nonEmpty("must not be empty"),
  v.check((given) => given.isWellFormed(), "must be valid Unicode"),
);
const pem = optional(textUpTo(512 * 1024, "must have at most 512 KiB"));

const source = fields({
  host: v.pipe(textUpTo(255), v.regex(/^[\w.:%-]+$/, "must be a host name or an IP address")),
  ...{ port: integer(1, 65_535), database: name, user: name, password: optional(textUpTo(4_096)) },
  ...{ sslMode: oneOf(sslModes), ca: pem, cert: pem, key: pem },
});
/** A database of PostgreSQL. `ca`, `cert` and `key` are in PEM. */
export type Source = v.InferOutput<typeof source>;
export const sourceSchema = source;

const problem = record({ message: text, next: nullable(text) });
export type Problem = v.InferOutput<typeof problem>;

export const importViewSchema = record({
  id: text,
  kind: oneOf(["import", "subscription"]),
  /** The database in this cluster. */
  database: text,
  /** The subscription's name, or `database`. */
  name: text,
  /** A URL without the password. */
  source: text,
  follows: flag,
  /** `stopping`: the slot and the publication are being dropped. Only a subscription can be `disabled`. */
  state: oneOf([
    ...(["schema", "copying", "indexing", "following", "cutover", "disabled"] as const),
    ...(["stopping", "succeeded", "failed", "canceled"] as const),
  ]),
  createdAtMs: number,
  finishedAtMs: nullable(number),
  /** `totalRows` is the source's estimate until all tables are copied. */
  progress: record({
    ...{ tables: number, totalTables: number, rows: number, totalRows: number },
    ...{ statements: number, totalStatements: number },
  }),
  /** The source's LSN up to which all changes have committed here. */
  lsn: nullable(text),
  /** The age of the oldest change that is missing here, and the WAL after `lsn`. Null unless changes are streamed. */
  lag: nullable(record({ ms: number, bytes: number, measuredAtMs: number })),
  /** The error that is being retried, or that has ended the import. */
  error: nullable(problem),
  /** Why the last cutover was rejected. The import still follows. */
  cutoverError: nullable(problem),
  /** Set when the rows are complete. `checksumMs` is null if no checksums were compared. */
  result: nullable(record({ tables: number, rows: number, sequences: number, checksumMs: nullable(number) })),
});
export type ImportView = v.InferOutput<typeof importViewSchema>;

const report = record({
  version: text,
  tables: number,
  bytes: number,
  /** Each one prevents the import. */
  problems: list(problem),
  warnings: list(text),
  /** Identifies the source's schema. */
  fingerprint: text,
  /** For a rehearsal: statements that create the roles that the cluster already has. */
  existingRoles: list(text),
  /** Statements that create the other roles, without passwords, and that create and configure the database. */
  roles: list(text),
  creation: list(text),
});
export type SourceReport = v.InferOutput<typeof report>;

const subject = { source, database: name, follow: flag, locale: optional(name) };
const request = fields({
  ...subject,
  jobs: optional(integer(1, 16)),
  /** Compares checksums after a copy without `follow`. A cutover always does. */
  verify: optional(flag),
  /** `schema` has only foreign keys that the source enforces, so they are not checked again. */
  trustKeys: optional(flag),
  /** From `check`, before the schema was dumped. */
  fingerprint: text,
  /** The statements that run before the copy, after it, and after the last change. */
  schema: fields({ before: list(text), after: list(text), last: list(text) }),
});
export type ImportRequest = v.InferOutput<typeof request>;
export type ImportSubject = Pick<ImportRequest, keyof typeof subject>;

const READ = "read the state of imports";
const withView = { carriesData: true, response: importViewSchema };

export const importRoutes = {
  /** Inspects the source, and changes nothing. */
  check: route("POST imports/check", MANAGE_USERS, "check the source", {
    ...{ carriesData: true, effect: "read" },
    ...{ request: fields(subject), response: report },
  }),
  /** Creates the roles and the database. The cluster does the rest in the background. */
  create: route("POST imports", MANAGE_USERS, "start the import", { ...withView, actsLater: true, request }),
  /** All subscriptions, and the last import of each database, with their progress and lag. */
  list: route("GET imports", MONITOR, READ, { response: record({ imports: list(importViewSchema) }) }),
  show: route("GET imports/{database}", MONITOR, READ, { response: importViewSchema }),
  /** The state changes to `succeeded`, or back to `following` with a `cutoverError`. */
  cutover: route("POST imports/{database}/cutover", MANAGE_USERS, "cut over", { ...withView, effect: "idempotent" }),
  /** `force` does not wait for the source, and may leave the slot there. */
  cancel: route("POST imports/{database}/cancel", MANAGE_USERS, "cancel the import", {
    ...withView,
    effect: "idempotent",
    request: fields({ force: optional(flag) }),
  }),
};

export const hasEnded = ({ state }: Pick<ImportView, "state">): boolean =>
  state === "succeeded" || state === "failed" || state === "canceled";
