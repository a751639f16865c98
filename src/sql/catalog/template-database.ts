/**
 * The database `template1`, to which installers connect to create their roles and databases. The first connection
 * creates it. CREATE DATABASE never copies it, so it has to stay as empty as a new database.
 */

import { SqlError } from "../sql-error.ts";
import type { CatalogVersion } from "./catalog-version.ts";
import { isTemporary } from "./relation.ts";

export const TEMPLATE_DATABASE = "template1";

const contentsOf = (catalog: CatalogVersion): string =>
  JSON.stringify([...catalog.objects()].filter((object) => !isTemporary(object)));

export const hasSameContents = (a: CatalogVersion, b: CatalogVersion): boolean => contentsOf(a) === contentsOf(b);

export const templateUnchangeable = (command: string): SqlError =>
  new SqlError("0A000", `${command} in the database "${TEMPLATE_DATABASE}" is not supported`, {
    detail: "New databases would not inherit the change.",
    hint: "Run it in another database, and name that in CREATE DATABASE … TEMPLATE.",
  });
