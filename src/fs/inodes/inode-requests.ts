/** Validation of the values in requests. The limits are those of docs/guide/files.md. */
import { utf8 } from "../../base/bytes.ts";
import { type AttributeChange, type EntryRef, errnoError, type InodeRef, type InodeTime } from "./inode-service.ts";

export const NAME_BYTES_MAX = 255;
/** Twice PATH_MAX, which is relative to a working directory. */
export const PATH_BYTES_MAX = 8_192;
/** S3's limit. */
export const FILE_BYTES_MAX: number = 5 * 2 ** 40;
/** Each write changes the rows of all names. */
export const LINKS_MAX = 255;
/** The names and values of one inode. They are part of its row. */
export const XATTR_BYTES_MAX: number = 16 * 1024;
export const TARGET_BYTES_MAX = 4_095;

const isLonger = (text: string, bytesMax: number): boolean =>
  text.length > bytesMax || (text.length * 3 > bytesMax && utf8(text).length > bytesMax);

const isAllowed = (name: string): boolean =>
  name !== "" && name !== "." && name !== ".." && !/[/\0]/.test(name) && name.isWellFormed();

/** Whether POSIX allows a name that S3 has stored. */
export const isPosixName = (name: string): boolean => isAllowed(name) && !isLonger(name, NAME_BYTES_MAX);

export function check(isValid: boolean, what: string, why: string): void {
  if (!isValid) throw errnoError("EINVAL", `Cannot use this ${what}: ${why}`);
}

export function checkName(name: string, what = "name"): void {
  if (isLonger(name, NAME_BYTES_MAX)) {
    throw errnoError("ENAMETOOLONG", `Cannot use this ${what}: it has more than ${NAME_BYTES_MAX} bytes`);
  }
  check(isAllowed(name), what, 'it must be Unicode without / and NUL, and not empty, "." or ".."');
}

export function checkPath(path: string): void {
  if (isLonger(path, PATH_BYTES_MAX)) {
    throw errnoError("ENAMETOOLONG", `Cannot use this path: it has more than ${PATH_BYTES_MAX} bytes`);
  }
  if (path !== "") for (const name of path.split("/")) checkName(name);
}

/** The path of a kept inode begins with a slash. */
export function checkRef({ path, inode }: InodeRef): void {
  checkPath(path.startsWith("/") ? path.slice(1) : path);
  check(/^\d{1,20}$/.test(inode), "inode number", "it must be a decimal number of 64 bits");
}

export const pathIn = (directory: string, name: string): string => (directory === "" ? name : `${directory}/${name}`);

export function checkEntry({ parent, name }: EntryRef): void {
  checkRef(parent);
  checkName(name);
}

export function checkOffset(offset: number): void {
  check(Number.isInteger(offset) && offset >= 0, "offset", "it must be an integer that is not negative");
}

export function checkSize(size: number): void {
  checkOffset(size);
  if (size > FILE_BYTES_MAX) throw errnoError("EFBIG", "Cannot change the file: it would be larger than 5 TiB");
}

export function checkBelow(value: number | undefined, bound: number, what: string): void {
  const isValid = value === undefined || (Number.isInteger(value) && value >= 0 && value < bound);
  check(isValid, what, `it must be an integer from 0 to ${bound - 1}`);
}

function checkTime(time: InodeTime | undefined): InodeTime | undefined {
  if (time === undefined) return undefined;
  const [seconds, nanoseconds] = [time[0], time.at(1) ?? -1]; // a client may omit them
  check(Number.isSafeInteger(seconds), "time", "its seconds must be an integer");
  checkBelow(nanoseconds, 1e9, "number of nanoseconds");
  return [seconds, nanoseconds];
}

/** Returns only the attributes that the request sets. */
export function attributesIn(request: AttributeChange): AttributeChange {
  const { mode, uid, gid } = request;
  checkBelow(mode, 0o10000, "mode");
  checkBelow(uid, 2 ** 32, "user id");
  checkBelow(gid, 2 ** 32, "group id");
  const all = { mode, uid, gid, accessed: checkTime(request.accessed), modified: checkTime(request.modified) };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined));
}

export const decodedBytes = (base64: string): number => Math.floor((base64.replace(/==?$/, "").length * 3) / 4);

/** Check the length first. */
export function checkBase64(text: string, what: string): void {
  check(text.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(text), what, "it is not base64");
}
