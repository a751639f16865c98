/**
 * The messages of etcd's Auth service, in the notation of `messages.ts`. Messages with the same fields share a codec.
 * Source  rpc.proto and auth.proto of etcd 3.5.
 */
import { enumeration, field, type Infer, message, nested, repeated, repeatedNested } from "../base/protobuf.ts";
import { ResponseHeader } from "./messages.ts";

export const PermissionType = { READ: 0, WRITE: 1, READWRITE: 2 } as const;

export const KeyPermission = message({
  permType: enumeration(1, PermissionType, "permType"),
  key: field(2, "bytes"),
  rangeEnd: field(3, "bytes"),
});
export type KeyPermission = Infer<typeof KeyPermission>;

const header = nested(1, ResponseHeader);

export const EmptyRequest = message({});
export const HeaderResponse = message({ header });
/** UserGet, UserDelete and RoleAdd. */
export const NameRequest = message({ name: field(1, "string") });
/** RoleGet and RoleDelete. */
export const RoleRequest = message({ role: field(1, "string") });
/** UserGet and RoleList. */
export const RolesResponse = message({ header, roles: repeated(2, "string") });

export const AuthStatusResponse = message({
  header,
  enabled: field(2, "bool"),
  authRevision: field(3, "uint53", "authRevision"),
});
export const AuthenticateRequest = message({ name: field(1, "string"), password: field(2, "string") });
export const AuthenticateResponse = message({ header, token: field(2, "string") });

export const UserAddRequest = message({
  name: field(1, "string"),
  password: field(2, "string"),
  options: nested(3, message({ noPassword: field(1, "bool") })),
  hashedPassword: field(4, "string", "hashedPassword"),
});
export const UserChangePasswordRequest = message({
  name: field(1, "string"),
  password: field(2, "string"),
  hashedPassword: field(3, "string", "hashedPassword"),
});
export const UserGrantRoleRequest = message({ user: field(1, "string"), role: field(2, "string") });
export const UserRevokeRoleRequest = message({ name: field(1, "string"), role: field(2, "string") });
export const UserListResponse = message({ header, users: repeated(2, "string") });

export const RoleGetResponse = message({ header, perm: repeatedNested(2, KeyPermission) });
export const RoleGrantPermissionRequest = message({ name: field(1, "string"), perm: nested(2, KeyPermission) });
export const RoleRevokePermissionRequest = message({
  role: field(1, "string"),
  key: field(2, "bytes"),
  rangeEnd: field(3, "bytes"),
});
