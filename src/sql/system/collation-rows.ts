/** The collations of locales and the user-defined collations in `pg_collation`. */

import { oidOfRole } from "../../access/role-oids.ts";
import { icuCollations, libcCollations, localeOfName, userCollations } from "../catalog/collations.ts";
import type { UserCollation } from "../catalog/relation.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import type { Locale } from "../values/collation/locales.ts";
import { descriptionRows } from "./description-rows.ts";
import { BOOTSTRAP_USER } from "./object-ids.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";

const UTF8 = 6;

const localeColumns = ({
  provider,
  locale,
  ctype = locale,
  isNondeterministic,
}: Locale & Pick<UserCollation, "ctype">): SystemRow =>
  provider === "icu"
    ? {
        collisdeterministic: isNondeterministic !== true,
        collprovider: "i",
        collencoding: -1,
        colllocale: locale,
        colliculocale: locale,
      }
    : { collisdeterministic: true, collprovider: "c", collencoding: UTF8, collcollate: locale, collctype: ctype };

export const collationPart: SystemPart = {
  builtinRows: {
    pg_collation: () =>
      [...icuCollations(), ...libcCollations()].map(([collname, oid]) => ({
        ...{ oid, collname, collnamespace: PG_CATALOG, collowner: BOOTSTRAP_USER },
        ...localeColumns(localeOfName(collname)),
      })),
  },
  rows: {
    pg_collation: (catalog) =>
      userCollations(catalog).map((it) => ({
        ...{ oid: it.oid, collname: it.name, collnamespace: it.schema, collowner: oidOfRole(it.owner) },
        ...localeColumns(it),
      })),
    pg_description: (catalog) => userCollations(catalog).flatMap((it) => descriptionRows("pg_collation", it)),
  },
};
