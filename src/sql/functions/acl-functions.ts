/** Functions on access control lists that need no catalog. The text of an `aclitem` is its value. */
import { type SqlArray, SqlRecord } from "../values/sql-value.ts";
import { type FunctionDefinition, setOf, stable } from "./define-function.ts";

const [BOOL, TEXT, OID] = [16, 25, 26];

const PRIVILEGES =
  "INSERT SELECT UPDATE DELETE TRUNCATE REFERENCES TRIGGER EXECUTE USAGE CREATE TEMPORARY CONNECT MAINTAIN";
const LETTERS = "arwdDxtXUCTcm";

export const aclFunctions = (): readonly FunctionDefinition[] => [
  setOf(
    "aclexplode(acl aclitem[]) grantor oid, grantee oid, privilege_type text, is_grantable bool",
    () =>
      function* ({ names }, { items }: SqlArray) {
        const oidOf = (name: string): number =>
          name === "" ? 0 : (names.oidOf("regrole", name.startsWith('"') ? name : `"${name}"`) ?? 0);
        for (const item of items) {
          const [, grantee = "", letters = "", grantor = ""] =
            /^((?:"[^"]*")+|[^=]*)=([^/]*)\/(.*)$/s.exec(typeof item === "string" ? item : "") ?? [];
          const [from, to] = [oidOf(grantor), oidOf(grantee)];
          for (const [i, name] of PRIVILEGES.split(" ").entries()) {
            const at = letters.indexOf(LETTERS.charAt(i));
            if (at < 0) continue;
            const fields = ["grantor", "grantee", "privilege_type", "is_grantable"];
            yield new SqlRecord([from, to, name, letters[at + 1] === "*"], [OID, OID, TEXT, BOOL], fields);
          }
        }
      },
    stable,
  ),
];
