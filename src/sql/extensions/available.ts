/** The extensions that CREATE EXTENSION accepts. The next free range of OIDs is the one before the last entry's. */
import { btreeGist } from "./btree-gist.ts";
import { citext } from "./citext.ts";
import { type AvailableExtension, EXTENSION_OIDS } from "./define-extension.ts";
import { fuzzystrmatch } from "./fuzzystrmatch.ts";
import { hstore } from "./hstore.ts";
import { ltree } from "./ltree.ts";
import { pgTrgm, trigramSettings } from "./pg-trgm.ts";
import { pgcrypto } from "./pgcrypto.ts";
import { statementView } from "./statement-view.ts";
import { unaccent } from "./unaccent.ts";
import { uuidOssp } from "./uuid-ossp.ts";
import { vector, vectorSettings } from "./vector.ts";

/** extension/fixed-oids. The ranges end below the first OID of a user-defined object. */
const FIRST_OID = 15_000;
const range = (number: number): number => FIRST_OID + number * EXTENSION_OIDS;

/** Installed in every database. */
export const plpgsql: AvailableExtension = {
  name: "plpgsql",
  version: "1.0",
  comment: "PL/pgSQL procedural language",
  firstOid: range(0),
};

export const availableExtensions: readonly AvailableExtension[] = [
  plpgsql,
  {
    name: "uuid-ossp",
    version: "1.1",
    comment: "generate universally unique identifiers (UUIDs)",
    firstOid: range(1),
    build: uuidOssp,
  },
  {
    name: "citext",
    version: "1.6",
    comment: "data type for case-insensitive character strings",
    firstOid: range(2),
    build: citext,
  },
  { name: "pgcrypto", version: "1.3", comment: "cryptographic functions", firstOid: range(3), build: pgcrypto },
  {
    name: "hstore",
    version: "1.8",
    comment: "data type for storing sets of (key, value) pairs",
    firstOid: range(4),
    build: hstore,
  },
  {
    name: "vector",
    version: "0.8.0",
    comment: "vector data type and ivfflat and hnsw access methods",
    firstOid: range(5),
    settings: vectorSettings,
    build: vector,
  },
  {
    name: "pg_stat_statements",
    version: "1.11",
    comment: "track planning and execution statistics of all SQL statements executed",
    firstOid: range(6),
    isTrusted: false,
    build: statementView,
  },
  {
    name: "pg_trgm",
    version: "1.6",
    comment: "text similarity measurement and index searching based on trigrams",
    firstOid: range(7),
    settings: trigramSettings,
    build: pgTrgm,
  },
  {
    name: "unaccent",
    version: "1.1",
    comment: "text search dictionary that removes accents",
    firstOid: range(8),
    build: unaccent,
  },
  { name: "btree_gin", version: "1.3", comment: "support for indexing common datatypes in GIN", firstOid: range(9) },
  {
    name: "btree_gist",
    version: "1.7",
    comment: "support for indexing common datatypes in GiST",
    firstOid: range(10),
    build: btreeGist,
  },
  {
    name: "fuzzystrmatch",
    version: "1.1",
    comment: "determine similarities and distance between strings",
    firstOid: range(-1),
    build: fuzzystrmatch,
  },
  {
    name: "ltree",
    version: "1.2",
    comment: "data type for hierarchical tree-like structures",
    firstOid: range(-2),
    build: ltree,
  },
];

export const availableExtension = (name: string): AvailableExtension | undefined =>
  availableExtensions.find((extension) => extension.name === name);

export const extensionOfOid = (oid: number): AvailableExtension | undefined =>
  availableExtensions.find(({ firstOid }) => oid >= firstOid && oid < firstOid + EXTENSION_OIDS);
