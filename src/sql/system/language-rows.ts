/** `pg_language`, with the functions and the other rows that belong to a language. */
import { plpgsqlExtension } from "../catalog/extensions.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import { descriptionRows } from "./description-rows.ts";
import { BOOTSTRAP_USER, dependRow } from "./object-ids.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";

/** `pg_language.oid` by name. */
export const LANGUAGES = { internal: 12, c: 13, sql: 14, plpgsql: 13_563 } as const;

const [OID, VOID, LANGUAGE_HANDLER, INTERNAL] = [26, 2278, 2280, 2281];
/** As in `builtin-list.ts`. */
const [HANDLER, INLINE_HANDLER, VALIDATOR] = [13_560, 13_561, 13_562];

const languages = [
  { oid: LANGUAGES.internal, lanname: "internal", lanvalidator: 2246, comment: "built-in functions" },
  { oid: LANGUAGES.c, lanname: "c", lanvalidator: 2247, comment: "dynamically-loaded C functions" },
  { oid: LANGUAGES.sql, lanname: "sql", lanvalidator: 2248, lanpltrusted: true, comment: "SQL-language functions" },
  {
    ...{ oid: LANGUAGES.plpgsql, lanname: "plpgsql", lanispl: true, lanpltrusted: true },
    ...{ lanplcallfoid: HANDLER, laninline: INLINE_HANDLER, lanvalidator: VALIDATOR },
    comment: plpgsqlExtension.comment,
  },
] as const;

/** They cannot be called, but psql and pgAdmin join `pg_language` with them. */
const functions = [
  { oid: HANDLER, proname: "plpgsql_call_handler", proargtypes: [], prorettype: LANGUAGE_HANDLER },
  { oid: INLINE_HANDLER, proname: "plpgsql_inline_handler", proargtypes: [INTERNAL], prorettype: VOID },
  { oid: VALIDATOR, proname: "plpgsql_validator", proargtypes: [OID], prorettype: VOID },
] as const;

const functionRow = (own: (typeof functions)[number]): SystemRow => ({
  ...own,
  ...{ pronamespace: PG_CATALOG, proowner: BOOTSTRAP_USER, prolang: LANGUAGES.c, procost: 1, prokind: "f" },
  ...{ provolatile: "v", proparallel: "u", proisstrict: own.oid !== HANDLER },
  ...{ pronargs: own.proargtypes.length, prosrc: own.proname },
});

function* dependencyRows(): Iterable<SystemRow> {
  const [language, extension] = [
    ["pg_language", LANGUAGES.plpgsql],
    ["pg_extension", plpgsqlExtension.oid],
  ] as const;
  yield dependRow(language, extension, "e");
  for (const { oid } of functions) {
    yield dependRow(["pg_proc", oid], extension, "e");
    yield dependRow(language, ["pg_proc", oid], "n");
  }
}

export const languagePart: SystemPart = {
  builtinRows: {
    pg_language: () => languages.map((it) => ({ ...it, lanowner: BOOTSTRAP_USER })),
    pg_proc: () => functions.map(functionRow),
    pg_description: () => languages.flatMap((it) => descriptionRows("pg_language", it)),
    pg_depend: dependencyRows,
  },
};
