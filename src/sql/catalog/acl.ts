/**
 * Access control lists.
 * Source  PostgreSQL 17, section 5.7 of its documentation (privileges), for the letters and the defaults.
 */

/** The grantee that stands for every role. No role has this name. */
export const PUBLIC = "";

/** Roles are referred to by name. */
export interface AclItem {
  readonly grantee: string;
  readonly grantor: string;
  /** Letters of `privilegeNames`, in its order. */
  readonly privileges: string;
  /** Those of `privileges` that have the grant option. */
  readonly grantable: string;
}

/** An object without one has `defaultAcl`. */
export type Acl = readonly AclItem[];

/** In the order in which an `aclitem` prints them. */
export const privilegeNames = {
  a: "INSERT",
  r: "SELECT",
  w: "UPDATE",
  d: "DELETE",
  D: "TRUNCATE",
  x: "REFERENCES",
  t: "TRIGGER",
  X: "EXECUTE",
  U: "USAGE",
  C: "CREATE",
  T: "TEMPORARY",
  c: "CONNECT",
  m: "MAINTAIN",
} as const;

export type Privilege = keyof typeof privilegeNames;

export const ALL_PRIVILEGES: string = Object.keys(privilegeNames).join("");

/** The kinds of objects that have privileges. */
export type AclKind = "table" | "column" | "sequence" | "schema" | "function" | "type" | "database";

/** The privileges that each kind has, and those that PUBLIC has by default. */
export const privilegesOf: Readonly<Record<AclKind, { readonly all: string; readonly public: string }>> = {
  table: { all: "arwdDxtm", public: "" },
  column: { all: "arwx", public: "" },
  sequence: { all: "rwU", public: "" },
  schema: { all: "UC", public: "" },
  function: { all: "X", public: "X" },
  type: { all: "U", public: "U" },
  database: { all: "CTc", public: "Tc" },
};

export interface Ownership {
  readonly owner: string;
  /**
   * `SqlRole.serial` of the owner, for a table, view or routine (roles/owner-by-serial). Absent: any role with the
   * name, as for the objects of a guest.
   */
  readonly ownerSerial?: number | undefined;
}

/** For OWNER TO. `ddl-checks.ts` then adapts the access control lists, and sets the serial. */
export const givenTo = <T extends object>(object: T, owner: string): T & Ownership => ({
  ...object,
  owner,
  ownerSerial: undefined,
});

/** An object with an owner: a catalog object or a database. */
export interface Owned extends Ownership {
  readonly kind: string;
  readonly name: string;
  readonly acl?: Acl | undefined;
}

/** By `CatalogObject.kind`. */
const aclKinds: Readonly<Record<string, AclKind>> = {
  table: "table",
  view: "table",
  sequence: "sequence",
  schema: "schema",
  routine: "function",
  enum: "type",
  composite: "type",
  domain: "type",
  range: "type",
  multirange: "type",
  database: "database",
};

/** Undefined: objects of this kind have an owner, but no privileges. */
export const aclKindOf = ({ kind }: Pick<Owned, "kind">): AclKind | undefined => aclKinds[kind];

export function defaultAcl(kind: AclKind, owner: string): Acl {
  if (kind === "column") return [];
  const item = (grantee: string, privileges: string): Acl =>
    privileges === "" ? [] : [{ grantee, grantor: owner, privileges, grantable: "" }];
  return [...item(PUBLIC, privilegesOf[kind].public), ...item(owner, privilegesOf[kind].all)];
}

export function aclOf(object: Owned): Acl {
  const kind = aclKindOf(object);
  return object.acl ?? (kind === undefined ? [] : defaultAcl(kind, object.owner));
}

export const publicHas = (object: Owned, privilege: Privilege): boolean =>
  aclOf(object).some(({ grantee, privileges }) => grantee === PUBLIC && privileges.includes(privilege));

/** Sets of privileges are strings of letters, in the order of `privilegeNames`. */
const those = (test: (letter: string) => boolean): string => ALL_PRIVILEGES.split("").filter(test).join("");
export const union = (a: string, b: string): string => those((one) => a.includes(one) || b.includes(one));
export const common = (a: string, b: string): string => those((one) => a.includes(one) && b.includes(one));
export const without = (a: string, b: string): string => those((one) => a.includes(one) && !b.includes(one));

/** ALTER DEFAULT PRIVILEGES: the list for the new objects of one kind that one role creates. */
export interface DefaultAcl {
  readonly role: string;
  readonly kind: AclKind;
  readonly acl: Acl;
}

export const ownedDatabase = (database: Omit<Owned, "kind">): Owned => ({ ...database, kind: "database" });

/** The new owner takes the place of the old one in the list, as grantee and as grantor. */
export function withOwner<T extends Pick<Owned, "owner" | "acl">>(object: T, owner: string): T {
  if (object.acl === undefined) return { ...object, owner };
  const replaced = (role: string): string => (role === object.owner ? owner : role);
  const merged = new Map<string, AclItem>();
  for (const item of object.acl) {
    const [grantee, grantor] = [replaced(item.grantee), replaced(item.grantor)];
    const key = JSON.stringify([grantee, grantor]);
    const { privileges = "", grantable = "" } = merged.get(key) ?? {};
    const both = { privileges: union(privileges, item.privileges), grantable: union(grantable, item.grantable) };
    merged.set(key, { grantee, grantor, ...both });
  }
  return { ...object, owner, acl: [...merged.values()] };
}
