/**
 * Splits paths into the names of the tree's entries.
 *
 * A name in the tree has at most `NAME_CHARACTERS` characters, because both database keys and S3 keys have up to 1,024
 * bytes. The rest of a longer name goes into a folder of its own, whose name does not end in `/`:
 *
 *     photos/a.png                  photos/ → a.png
 *     <200 times x>yz               <200 times x> → yz
 *
 * Names are split by characters and not by bytes: only then do the pieces sort as the whole names do.
 */
import { AlthingError } from "../../base/errors.ts";

/** Each takes four bytes at most in UTF-8. */
const NAME_CHARACTERS = 200;

/** More than the longest path of a mount. */
const FOLDER_PATH_CHARACTERS_MAX = 10_000;

/**
 * Renames of folders can make a path of any length, and each file below it repeats that path in memory. So whatever
 * builds paths from the tree checks each folder. Fails with REQUEST_TOO_LARGE.
 */
export function checkFolderPath(operation: string, path: string, next: string): void {
  if (path.length <= FOLDER_PATH_CHARACTERS_MAX) return;
  const start = path.slice(0, 200).toWellFormed();
  const why = `the path of a folder has more than ${FOLDER_PATH_CHARACTERS_MAX} characters, and begins with ${start}`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${operation}: ${why}; nothing was changed; ${next}`);
}

export interface TreePath {
  /** The names of the folders, from the root on. */
  readonly folders: readonly string[];
  /** Empty for S3's object `folder/`. */
  readonly name: string;
}

/** `a//b` is the file `b` in the folder `/` of the folder `a/`. */
export function splitPath(path: string): TreePath {
  const folders: string[] = [];
  let from = 0;
  for (let slash = path.indexOf("/"); slash >= 0; slash = path.indexOf("/", from)) {
    folders.push(cut(path.slice(from, slash + 1), folders));
    from = slash + 1;
  }
  const name = cut(path.slice(from), folders);
  return { folders, name };
}

/** The folder itself: `a/b/` is `b/` in the folder `a/`. */
export function splitFolder(path: string): TreePath {
  const { folders } = splitPath(path);
  return { folders: folders.slice(0, -1), name: folders.at(-1) ?? "" };
}

/** Puts all pieces but the last one into `folders`, and returns the last one. */
function cut(name: string, folders: string[]): string {
  let rest = name;
  while (rest.length > NAME_CHARACTERS) {
    const end = endOfPiece(rest);
    if (end >= rest.length) break;
    folders.push(rest.slice(0, end));
    rest = rest.slice(end);
  }
  return rest;
}

function endOfPiece(text: string): number {
  let at = 0;
  for (let i = 0; i < NAME_CHARACTERS && at < text.length; i++) at += isPair(text.charCodeAt(at)) ? 2 : 1;
  return at;
}

const isPair = (unit: number): boolean => unit >= 0xd800 && unit < 0xdc00;
