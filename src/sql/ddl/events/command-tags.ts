/**
 * The tags of the commands that fire event triggers.
 * Source  PostgreSQL 15, section 40.2 of its documentation.
 */
import { SqlError } from "../../sql-error.ts";
import type { DdlEvent } from "../../catalog/event-trigger.ts";

const KINDS = [
  "ACCESS METHOD|AGGREGATE|CAST|COLLATION|CONVERSION|DOMAIN|EXTENSION|FOREIGN (DATA WRAPPER|TABLE)|FUNCTION|INDEX",
  "LANGUAGE|MATERIALIZED VIEW|OPERATOR( CLASS| FAMILY)?|POLICY|PROCEDURE|PUBLICATION|ROUTINE|RULE|SCHEMA|SEQUENCE",
  "SERVER|STATISTICS|SUBSCRIPTION|TABLE|TEXT SEARCH (CONFIGURATION|DICTIONARY|PARSER|TEMPLATE)|TRANSFORM|TRIGGER|TYPE",
  "USER MAPPING|VIEW",
].join("|");
const OTHERS = [
  "ALTER (DEFAULT PRIVILEGES|LARGE OBJECT)|COMMENT|CREATE TABLE AS|DROP OWNED|GRANT|IMPORT FOREIGN SCHEMA",
  "REFRESH MATERIALIZED VIEW|REVOKE|SECURITY LABEL|SELECT INTO",
].join("|");
const FIRING = new RegExp(`^((CREATE|ALTER|DROP) (${KINDS})|${OTHERS})$`);
const REWRITING = /^ALTER (TABLE|TYPE|MATERIALIZED VIEW)$/;
/** Valid tags that fire nothing. */
const SILENT =
  /^((CREATE|ALTER|DROP) (DATABASE|EVENT TRIGGER|ROLE|TABLESPACE)|(GRANT|REVOKE) ROLE|TRUNCATE TABLE|REASSIGN OWNED|REINDEX|CLUSTER|VACUUM|ANALYZE|SELECT|INSERT|UPDATE|DELETE|MERGE|COPY)$/;

export const firesEvents = (tag: string): boolean => FIRING.test(tag);

/** Returns the tag of WHEN TAG IN in its stored form. Fails with 42601 or 0A000. */
export function checkedTag(event: DdlEvent, written: string): string {
  const tag = written.toUpperCase();
  if (event === "table_rewrite" ? REWRITING.test(tag) : firesEvents(tag)) return tag;
  if (event === "table_rewrite" || SILENT.test(tag))
    throw new SqlError("0A000", `event triggers are not supported for ${written}`);
  throw new SqlError("42601", `filter value "${written}" not recognized for filter variable "tag"`);
}
