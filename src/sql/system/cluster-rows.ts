/** Schemas, databases, tablespaces and collations. */

import { BOOTSTRAP_ROLE, oidOfRole } from "../../access/role-oids.ts";
import { PUBLIC } from "../catalog/acl.ts";
import { builtins } from "../catalog/builtin-names.ts";
import { PLAIN_LOCALE } from "../catalog/collations.ts";
import { INFORMATION_SCHEMA, PG_CATALOG, PG_TOAST } from "../catalog/system-relations.ts";
import { TEMPLATE_DATABASE } from "../catalog/template-database.ts";
import { encodingNameOf, encodingNumbers } from "../values/client-encodings.ts";
import { aclCell } from "./acl-text.ts";
import { descriptionRows } from "./description-rows.ts";
import { BOOTSTRAP_USER, classOid, DEFAULT_TABLESPACE, GLOBAL_TABLESPACE } from "./object-ids.ts";
import { databasesOf } from "./role-rows.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

const UTF8 = 6;

const SYSTEM_ACL = aclCell([
  { grantee: BOOTSTRAP_ROLE, grantor: BOOTSTRAP_ROLE, privileges: "UC", grantable: "" },
  { grantee: PUBLIC, grantor: BOOTSTRAP_ROLE, privileges: "U", grantable: "" },
]);

async function databaseRows(call: SystemCall): Promise<readonly SystemRow[]> {
  return (await databasesOf(call)).map(({ oid, name, owner, acl, locale = PLAIN_LOCALE }) => ({
    oid,
    datname: name,
    datdba: oidOfRole(owner),
    datacl: aclCell(acl),
    encoding: UTF8,
    datlocprovider: locale.provider === "icu" ? "i" : "c",
    datistemplate: name === TEMPLATE_DATABASE,
    datallowconn: true,
    datconnlimit: -1,
    dattablespace: DEFAULT_TABLESPACE,
    datcollate: locale.collate,
    datctype: locale.ctype,
    ...(locale.provider === "icu" && { datlocale: locale.locale, daticulocale: locale.locale }),
  }));
}

const collationRows = (): readonly SystemRow[] =>
  [...builtins("collations").byOid.values()].map(({ oid, name }) => {
    const locale = name === "C" || name === "POSIX" ? name : undefined;
    return {
      oid,
      collname: name,
      collnamespace: PG_CATALOG,
      collowner: BOOTSTRAP_USER,
      collprovider: name === "default" ? "d" : name === "ucs_basic" ? "b" : "c",
      collisdeterministic: true,
      collencoding: name === "ucs_basic" ? UTF8 : -1,
      collcollate: locale,
      collctype: locale,
      colllocale: name === "ucs_basic" ? "C" : undefined,
    };
  });

export const clusterPart: SystemPart = {
  builtinRows: {
    pg_namespace: () => [
      { oid: PG_TOAST, nspname: "pg_toast", nspowner: BOOTSTRAP_USER },
      { oid: PG_CATALOG, nspname: "pg_catalog", nspowner: BOOTSTRAP_USER, nspacl: SYSTEM_ACL },
      { oid: INFORMATION_SCHEMA, nspname: "information_schema", nspowner: BOOTSTRAP_USER, nspacl: SYSTEM_ACL },
    ],
    // pg_dump writes only the differences from these, and ignores information_schema.
    pg_init_privs: () => [
      { objoid: PG_CATALOG, classoid: classOid("pg_namespace"), privtype: "i", initprivs: SYSTEM_ACL },
    ],
    pg_description: () => [
      ...descriptionRows("pg_namespace", { oid: PG_CATALOG, comment: "system catalog schema" }),
      ...descriptionRows("pg_namespace", { oid: PG_TOAST, comment: "reserved schema for TOAST tables" }),
    ],
    pg_tablespace: () => [
      { oid: DEFAULT_TABLESPACE, spcname: "pg_default", spcowner: BOOTSTRAP_USER },
      { oid: GLOBAL_TABLESPACE, spcname: "pg_global", spcowner: BOOTSTRAP_USER },
    ],
    pg_collation: collationRows,
  },
  rows: {
    pg_namespace: (catalog) =>
      objectsOf(catalog).flatMap((it) =>
        it.kind === "schema"
          ? { oid: it.oid, nspname: it.name, nspowner: oidOfRole(it.owner), nspacl: aclCell(it.acl) }
          : [],
      ),
  },
  liveRows: {
    pg_database: databaseRows,
    pg_shdescription: async (call) =>
      (await databasesOf(call)).flatMap(({ oid, comment }) =>
        comment === undefined ? [] : { objoid: oid, classoid: classOid("pg_database"), description: comment },
      ),
  },
  functions: [
    systemFunction(
      "pg_encoding_to_char(int4) name",
      (_, code) => encodingNumbers.entries().find(([, number]) => number === code)?.[0] ?? "",
    ),
    systemFunction(
      "pg_char_to_encoding(name) int4",
      (_, name: string) => encodingNumbers.get(encodingNameOf(name) ?? "") ?? -1,
    ),
    systemFunction("pg_encoding_max_length(int4) int4", (_, code) =>
      code === UTF8 ? 4 : encodingNumbers.values().some((it) => it === code) ? 1 : null,
    ),
    systemFunction("pg_tablespace_location(oid) text", () => ""),
  ],
};
