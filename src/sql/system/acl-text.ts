/** The text of `aclitem`: `grantee=privileges/grantor`, with a star after each privilege that has the grant option. */
import type { Acl, AclItem } from "../catalog/acl.ts";

const nameText = (name: string): string => (/^\w*$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`);

export function aclItemText({ grantee, grantor, privileges, grantable }: AclItem): string {
  const letters = privileges.replace(/./g, (letter) => (grantable.includes(letter) ? `${letter}*` : letter));
  return `${nameText(grantee)}=${letters}/${nameText(grantor)}`;
}

/** The value of a column such as `relacl`. It is null while an object has the default privileges. */
export const aclCell = (acl: Acl | undefined): readonly string[] | undefined => acl?.map(aclItemText);
