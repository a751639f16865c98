/** The users of the cluster and the owners of objects as roles. All are superusers. */
import { oidOfRole } from "../catalog/roles.ts";
import {
  type SystemCall,
  type SystemFunction,
  type SystemPart,
  type SystemRow,
  systemFunction,
} from "./system-part.ts";

const roleNames = ({ execution: { owner } }: SystemCall): readonly string[] =>
  owner.roles.catalog.list().map(({ name }) => name);

const roleRows = (call: SystemCall): readonly SystemRow[] =>
  roleNames(call).map((rolname) => {
    const isUser = !rolname.startsWith("pg_");
    return {
      oid: oidOfRole(rolname),
      rolname,
      rolsuper: isUser,
      rolinherit: true,
      rolcreaterole: false,
      rolcreatedb: isUser,
      rolcanlogin: isUser,
      rolreplication: false,
      rolbypassrls: false,
      rolconnlimit: -1,
    };
  });

const userRows = (call: SystemCall): readonly SystemRow[] =>
  roleNames(call)
    .filter((name) => !name.startsWith("pg_"))
    .map((usename) => ({
      usename,
      usesysid: oidOfRole(usename),
      usecreatedb: true,
      usesuper: true,
      userepl: false,
      usebypassrls: false,
      passwd: "********",
    }));

const names = new WeakMap<SystemCall, ReadonlyMap<number, string>>();

export function roleName(call: SystemCall, oid: number): string {
  let known = names.get(call);
  if (known === undefined) {
    const all = [...roleNames(call), ...Array.from(call.catalog.objects(), ({ owner }) => owner)];
    names.set(call, (known = new Map([...new Set(all)].map((name) => [oidOfRole(name), name]))));
  }
  return known.get(oid) ?? `unknown (OID=${oid})`;
}

const OBJECTS = "table sequence schema database function type language tablespace any_column".split(" ");

const privilegeFunctions = (name: string, lists: readonly string[]): readonly SystemFunction[] =>
  ["", "name, ", "oid, "].flatMap((user) =>
    lists.map((list) => systemFunction(`${name}(${user}${list}, text) bool`, () => true)),
  );

export const rolePart: SystemPart = {
  liveRows: {
    pg_authid: roleRows,
    pg_roles: (call) => roleRows(call).map((row) => ({ ...row, rolpassword: "********" })),
    pg_user: userRows,
    pg_shadow: userRows,
  },
  functions: [
    systemFunction("pg_get_userbyid(oid) name", roleName),
    ...OBJECTS.flatMap((kind) => privilegeFunctions(`has_${kind}_privilege`, ["text", "oid"])),
    ...privilegeFunctions("has_column_privilege", ["text, text", "text, int2", "oid, text", "oid, int2"]),
    ...privilegeFunctions("pg_has_role", ["name", "oid"]),
    systemFunction("acldefault(char, oid) aclitem[]", () => null),
  ],
};
