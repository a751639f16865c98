/** The user-defined rows of `pg_operator`. */
import { oidOfRole } from "../../access/role-oids.ts";
import { builtinFunctionOid } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { objectsOfKind } from "../catalog/catalog-indexes.ts";
import { FIRST_OID } from "../catalog/descriptor-parts.ts";
import { extensionOfMember } from "../catalog/extensions.ts";
import type { Oid } from "../catalog/relation.ts";
import { descriptionRows } from "./description-rows.ts";
import type { SystemPart } from "./system-part.ts";

/** 0 if the operator has been dropped. */
const linked = (catalog: Catalog, oid = 0): Oid =>
  oid < FIRST_OID || (catalog.objectOf(oid) ?? extensionOfMember(catalog, oid)) !== undefined ? oid : 0;

export const operatorPart: SystemPart = {
  rows: {
    pg_operator: (catalog) =>
      objectsOfKind(catalog, "operator").map((it) => ({
        ...{ oid: it.oid, oprname: it.name, oprnamespace: it.schema, oprowner: oidOfRole(it.owner) },
        ...{ oprkind: it.left === 0 ? "l" : "b", oprcanmerge: it.merges, oprcanhash: it.hashes },
        ...{ oprleft: it.left, oprright: it.right, oprresult: it.resultType, oprcode: it.routine },
        ...{ oprcom: linked(catalog, it.commutator), oprnegate: linked(catalog, it.negator) },
        ...{ oprrest: builtinFunctionOid(it.restrict ?? ""), oprjoin: builtinFunctionOid(it.join ?? "") },
      })),
    pg_description: (catalog) => objectsOfKind(catalog, "operator").flatMap((it) => descriptionRows("pg_operator", it)),
  },
};
