/** `pg_ts_config`, `pg_ts_config_map`, `pg_ts_dict`, `pg_ts_parser` and `pg_ts_template`. */

import { oidOfRole } from "../../access/role-oids.ts";
import { builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { findExtension, SYSTEM_SCHEMA } from "../catalog/extensions.ts";
import type { Oid, SearchObject } from "../catalog/relation.ts";
import { builtinSearchObjects, ownSearchObjects, UNACCENT_TEMPLATE } from "../catalog/text-search.ts";
import { stringLiteral } from "../definitions/sql-names.ts";
import { tokenTypeNames } from "../functions/text-search/tokens.ts";
import { DEFAULT_PARSER } from "../values/text-search/search-objects.ts";
import { descriptionRows } from "./description-rows.ts";
import { BOOTSTRAP_USER } from "./object-ids.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";

const TEMPLATES = { simple: 3727, snowball: 13_150, unaccent: UNACCENT_TEMPLATE };

const functionOid = (name: string): Oid => builtins("functions").byName.get(name)?.[0]?.oid ?? 0;
const ownerOf = ({ owner }: SearchObject): Oid => (owner === "" ? BOOTSTRAP_USER : oidOfRole(owner));

function configurationRows(object: SearchObject): readonly SystemRow[] {
  if (object.kind !== "search-configuration") return [];
  const { oid, name, schema } = object;
  return [{ oid, cfgname: name, cfgnamespace: schema, cfgowner: ownerOf(object), cfgparser: DEFAULT_PARSER }];
}

const mappingRows = (object: SearchObject): readonly SystemRow[] =>
  tokenTypeNames.flatMap((type, i) =>
    (object.kind === "search-configuration" ? (object.mappings[type] ?? []) : []).map((mapdict, at) => ({
      mapcfg: object.oid,
      maptokentype: i + 1,
      mapseqno: at + 1,
      mapdict,
    })),
  );

function dictionaryRows(object: SearchObject): readonly SystemRow[] {
  if (object.kind !== "search-dictionary") return [];
  const options = Object.entries(object.options).map(([name, value]) => `${name} = ${stringLiteral(value)}`);
  return [
    {
      oid: object.oid,
      dictname: object.name,
      dictnamespace: object.schema,
      dictowner: ownerOf(object),
      dicttemplate: TEMPLATES[object.definition.template],
      dictinitoption: options.length === 0 ? undefined : options.join(", "),
    },
  ];
}

const commentRows = (object: SearchObject): readonly SystemRow[] =>
  descriptionRows(object.kind === "search-dictionary" ? "pg_ts_dict" : "pg_ts_config", object);

const relationsOf = <T>(
  objectsOf: (input: T) => readonly SearchObject[],
): Record<string, (input: T) => readonly SystemRow[]> => ({
  pg_ts_config: (input) => objectsOf(input).flatMap(configurationRows),
  pg_ts_config_map: (input) => objectsOf(input).flatMap(mappingRows),
  pg_ts_dict: (input) => objectsOf(input).flatMap(dictionaryRows),
  pg_description: (input) => objectsOf(input).flatMap(commentRows),
});

const templateRow = (name: keyof typeof TEMPLATES, tmplnamespace: Oid): SystemRow => ({
  oid: TEMPLATES[name],
  tmplname: name,
  tmplnamespace,
  tmplinit: functionOid(`d${name}_init`),
  tmpllexize: functionOid(`d${name}_lexize`),
});

export const textSearchPart: SystemPart = {
  builtinRows: {
    ...relationsOf(builtinSearchObjects),
    pg_ts_template: () => [templateRow("simple", SYSTEM_SCHEMA), templateRow("snowball", SYSTEM_SCHEMA)],
    pg_ts_parser: () => [
      {
        oid: DEFAULT_PARSER,
        prsname: "default",
        prsnamespace: SYSTEM_SCHEMA,
        prsstart: functionOid("prsd_start"),
        prstoken: functionOid("prsd_nexttoken"),
        prsend: functionOid("prsd_end"),
        prsheadline: functionOid("prsd_headline"),
        prslextype: functionOid("prsd_lextype"),
      },
    ],
  },
  rows: {
    ...relationsOf<Catalog>(ownSearchObjects),
    pg_ts_template(catalog) {
      const extension = findExtension(catalog, "unaccent");
      return extension === undefined ? [] : [templateRow("unaccent", extension.schema)];
    },
  },
};
