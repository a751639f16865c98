/**
 * Access control lists of buckets and objects: their headers, their XML, and the string that the store keeps. That is
 * the name of a canned ACL if one says the same, and JSON otherwise.
 * Source  "Access control list (ACL) overview" of the Amazon S3 user guide.
 *
 * An ACL stores and shows the labels of its users (users/name-confers-nothing).
 *
 * s3-acl/creator-has-no-grant. A grant to the user who created the bucket is stored and shown, but allows nothing.
 *     Every ACL starts with one, and it must not outlast the revocation of that user's permissions.
 */
import { nameInLabel } from "../../access/former-users.ts";
import {
  type Acl,
  canned,
  cannedAcl,
  decodeAcl,
  type Grant,
  type Grantee,
  isGroup,
} from "../../services/files/stored-acl.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { childOf, childrenOf, readXml, textOf } from "../../wire/aws/xml-reader.ts";
import { element, field, type Xml, xmlDocument } from "../../wire/aws/xml-writer.ts";
import type { S3Context, S3Request } from "./s3-request.ts";

/** What a request's ACL refers to. */
export interface AclScope extends Pick<Acl, "owner"> {
  readonly bucketOwner: string;
  readonly labelOf: S3Context["labelOf"];
}

const permissions = ["READ", "WRITE", "READ_ACP", "WRITE_ACP", "FULL_CONTROL"] as const;
/** `x-amz-grant-read-acp` and the like, each with its permission. */
export const grantHeaders: ReadonlyMap<string, Grant[1]> = new Map(
  permissions.map((one) => [`x-amz-grant-${one.toLowerCase().replace("_", "-")}`, one]),
);

const GROUPS = "http://acs.amazonaws.com/groups/global/";
const GRANTS_MAX = 100;

function encodeAcl(acl: Acl): string {
  if (acl.grants.length > GRANTS_MAX) throw new S3Error("MalformedACLError", `An ACL has at most ${GRANTS_MAX} grants`);
  const textOfAcl = ({ owner, grants }: Acl): string => JSON.stringify([owner, grants.map(String).sort()]);
  return Object.keys(canned).find((name) => textOfAcl(cannedAcl(name)) === textOfAcl(acl)) ?? JSON.stringify(acl);
}

/** S3 calls a grant to all users of the cluster public too. */
export const isPublicAcl = (stored: string | undefined): boolean =>
  decodeAcl(stored).grants.some(([to]) => isGroup(to));

/** Whether only the owner of the bucket has grants. */
export const isPrivateAcl = (stored: string | undefined): boolean =>
  decodeAcl(stored).grants.every(([to]) => to === "BucketOwner");

/** The owner of an object. Undefined: the owner of its bucket. */
export const ownerIn = (stored: string | undefined): string | undefined =>
  stored?.startsWith("{") === true ? decodeAcl(stored).owner : undefined;

// ---------------------------------------------------------------- requests

export function hasGrantHeader(headers: S3Request["headers"]): boolean {
  for (const name of grantHeaders.keys()) if (headers[name] !== undefined) return true;
  return false;
}

/** Clients send `private` by default, which shares nothing. */
export const sharesWithOthers = (headers: S3Request["headers"]): boolean =>
  hasGrantHeader(headers) || /^(public|authenticated)-/.test(headers["x-amz-acl"] ?? "");

/** Undefined: the headers have no ACL, and the default needs none. Fails with InvalidArgument, InvalidRequest. */
export function aclOfHeaders(headers: S3Request["headers"], scope: AclScope): string | undefined {
  const { owner } = scope;
  const name = headers["x-amz-acl"];
  if (!hasGrantHeader(headers)) {
    if (name === undefined && owner === undefined) return undefined;
    if (!Object.hasOwn(canned, name ?? "private")) throw new S3Error("InvalidArgument", "The canned ACL is unknown");
    return owner === undefined ? name : encodeAcl(cannedAcl(name ?? "private", owner));
  }
  if (name !== undefined) throw new S3Error("InvalidRequest", "A request may have x-amz-acl or grants, but not both");
  const grants = [...grantHeaders].flatMap(([header, permission]) =>
    (headers[header]?.split(",") ?? []).map((one): Grant => {
      const [, type = "", value = ""] = /^(\w+)="?([^"]*)"?$/.exec(one.trim()) ?? [];
      return [granteeOf({ [type.toLowerCase()]: value }, scope), permission];
    }),
  );
  return encodeAcl({ owner, grants });
}

/** Fails with MalformedACLError, AccessDenied, InvalidArgument. */
export async function readAcl(text: string, scope: AclScope): Promise<string> {
  const root = await readXml(text, "AccessControlPolicy");
  const list = childOf(root, "AccessControlList");
  if (list === undefined) throw new S3Error("MalformedACLError");
  const owner = ownerId(scope.owner ?? scope.bucketOwner);
  if ((textOf(childOf(root, "Owner"), "ID") ?? owner) !== owner) {
    throw new S3Error("AccessDenied", "An ACL cannot change the owner; nothing was changed");
  }
  const grants = childrenOf(list, "Grant").map((grant): Grant => {
    const to = childOf(grant, "Grantee");
    const permission = permissions.find((one) => one === textOf(grant, "Permission"));
    if (permission === undefined) throw new S3Error("MalformedACLError");
    const names = { id: textOf(to, "ID"), uri: textOf(to, "URI"), emailaddress: textOf(to, "EmailAddress") };
    return [granteeOf(names, scope), permission];
  });
  return encodeAcl({ owner: scope.owner, grants });
}

function granteeOf(
  { id, uri, emailaddress }: Readonly<Record<string, string | undefined>>,
  { bucketOwner, owner, labelOf }: AclScope,
): Grantee {
  if (emailaddress !== undefined) throw new S3Error("UnresolvableGrantByEmailAddress");
  if (uri !== undefined) {
    const group = uri.slice(GROUPS.length);
    if (uri.startsWith(GROUPS) && isGroup(group)) return group;
    throw new S3Error("InvalidArgument", "The groups of an ACL are AllUsers and AuthenticatedUsers");
  }
  if (id === ownerId(bucketOwner)) return "BucketOwner";
  const label = id === undefined || id === owner ? id : labelOf(nameInLabel(id));
  if (label !== undefined && (id === label || id === nameInLabel(label))) return `user:${label}`;
  throw new S3Error("InvalidArgument", "The ID of a grantee must be the name of a user; nothing was changed");
}

// ---------------------------------------------------------------- responses

export function aclDocument(bucketOwner: string, stored: string | undefined): string {
  const { owner = bucketOwner, grants } = decodeAcl(stored);
  const granteeXml = (to: Grantee): Xml =>
    isGroup(to)
      ? grantee("Group", field("URI", `${GROUPS}${to}`))
      : grantee("CanonicalUser", ...nameFields(to === "BucketOwner" ? bucketOwner : to.slice("user:".length)));
  const list = grants.map(([to, permission]) => element("Grant", granteeXml(to), field("Permission", permission)));
  return xmlDocument("AccessControlPolicy", ownerXml(owner), element("AccessControlList", list));
}

export function ownerXml(owner: string, name = "Owner"): Xml {
  return element(name, nameFields(owner));
}

/** Buckets created without credentials have no owner, but clients expect one. */
export const ownerId = (owner: string): string => (owner === "" ? "nobody" : owner);

const nameFields = (owner: string): readonly Xml[] => ["ID", "DisplayName"].map((name) => field(name, ownerId(owner)));

function grantee(type: string, ...children: readonly Xml[]): Xml {
  // The only element of S3 with attributes. All parts are constants or escaped.
  const open = `<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="${type}">`;
  return `${open}${children.join("")}</Grantee>` as Xml;
}
