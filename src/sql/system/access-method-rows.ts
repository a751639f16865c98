/** `pg_am`. */
import { builtins } from "../catalog/builtin-names.ts";
import type { AccessMethod, Oid } from "../catalog/relation.ts";
import type { SystemPart } from "./system-part.ts";

/** The access method of all tables. */
export const HEAP: Oid = 2;

/** Those of extensions have OIDs that PostgreSQL leaves unused. */
const METHODS: Readonly<Record<AccessMethod, Oid>> = {
  btree: 403,
  hash: 405,
  gist: 783,
  gin: 2742,
  spgist: 4000,
  brin: 3580,
  hnsw: 9001,
  ivfflat: 9002,
};

export const accessMethodOid = (method: AccessMethod): Oid => METHODS[method];

const handlerOf = (name: string): Oid => builtins("functions").byName.get(name)?.[0]?.oid ?? 0;

const HANDLERS = { btree: "bt", hash: "hash", gist: "gist", gin: "gin", spgist: "spg", brin: "brin" } as const;

export const accessMethodPart: SystemPart = {
  builtinRows: {
    pg_am: () => [
      { oid: HEAP, amname: "heap", amhandler: handlerOf("heap_tableam_handler"), amtype: "t" },
      ...Object.entries(HANDLERS).map(([amname, prefix]) => ({
        oid: METHODS[amname as AccessMethod], // the keys of HANDLERS
        amname,
        amhandler: handlerOf(`${prefix}handler`),
        amtype: "i",
      })),
    ],
  },
};
