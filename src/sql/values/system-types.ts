/** Types that only the columns of the system catalog have. */
import { utf8 } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { arrayTypeOf } from "./array-type.ts";
import { defineType, invalidBinary } from "./define-type.ts";
import { oidType } from "./name-types.ts";
import { int2Type } from "./number-types.ts";
import type { SqlType } from "./sql-type.ts";
import { SqlArray } from "./sql-value.ts";
import { textType } from "./text-types.ts";

/** An array whose first subscript is 0, and whose text format has spaces between the items: `1 3`. */
function vectorType(element: SqlType, oid: number, arrayOid: number): SqlType {
  const name = `${element.name}vector`;
  const array = arrayTypeOf(element);
  return {
    ...array,
    oid,
    name,
    sqlName: name,
    kind: "base",
    arrayOid,
    nameWith: () => name,
    textOf: (value: SqlArray, environment) =>
      value.items.map((item) => (item === null ? "0" : element.textOf(item, environment))).join(" "),
    parse: (text, _typmod, environment) => {
      const words = text.split(/[ \t\n\r\v\f]+/, VECTOR_ITEMS_MAX + 2).filter((word) => word !== "");
      if (words.length > VECTOR_ITEMS_MAX) throw new SqlError("22023", `${name} has too many elements`);
      return vectorOf(words.map((word) => element.parse(word, -1, environment)));
    },
    readBinary: (bytes, typmod, environment) => {
      const { items, lowerBounds } = array.readBinary(bytes, typmod, environment) as SqlArray;
      const isVector = lowerBounds.join() === "0" && items.length <= VECTOR_ITEMS_MAX && !items.includes(null);
      if (!isVector && items.length > 0) throw invalidBinary(`invalid ${name} data`);
      return vectorOf(items);
    },
  };
}

/** More than the columns of a table. */
const VECTOR_ITEMS_MAX = 2_000;

export const vectorOf = (items: SqlArray["items"]): SqlArray =>
  items.length === 0 ? new SqlArray([]) : new SqlArray(items, [items.length], [0]);

/** A stored expression, which `pg_get_expr` prints. Clients cannot create one. */
function nodeTreeType(): SqlType {
  const reject = (): never => {
    throw new SqlError("0A000", "cannot accept a value of type pg_node_tree");
  };
  return defineType({
    oid: 194,
    name: "pg_node_tree",
    representation: "text",
    category: "Z",
    casts: [{ from: 194, to: textType.oid, context: "implicit" }],
    textOf: (value: string) => value,
    parse: reject,
    binaryOf: (value: string) => utf8(value),
    readBinary: reject,
  });
}

const ROLE_NAME = String.raw`(?:"(?:[^"]|"")*"|[\w\u0080-\uffff]*)`;
const ACL_ITEM = new RegExp(`^${ROLE_NAME}=(?:[arwdDxtXUCTcsAm]\\*?)*/${ROLE_NAME}$`);
const ACL_ITEM_LENGTH_MAX = 400;

/** `grantee=privileges/grantor`, kept as that text. An empty grantee is PUBLIC. */
function aclItemType(): SqlType {
  const noBinary = (direction: string) => (): never => {
    throw new SqlError("42883", `no binary ${direction} function available for type aclitem`);
  };
  return defineType({
    oid: 1033,
    name: "aclitem",
    representation: "text",
    category: "U",
    length: 16,
    arrayOid: 1034,
    textOf: (value: string) => value,
    parse: (text) => {
      if (text.length <= ACL_ITEM_LENGTH_MAX && ACL_ITEM.test(text)) return text;
      throw new SqlError("22P02", `invalid input syntax for type aclitem: "${text}"`);
    },
    binaryOf: noBinary("output"),
    readBinary: noBinary("input"),
  });
}

export const systemTypes = (): readonly SqlType[] => [
  vectorType(int2Type, 22, 1006),
  vectorType(oidType, 30, 1013),
  nodeTreeType(),
  aclItemType(),
];
