/** Small files with certificates, private keys, tokens and passwords. */
import {
  closeSync,
  fstatSync,
  fsyncSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  type Stats,
  writeFileSync,
} from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { textOfFile } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { shellWord } from "../base/shell-word.ts";
import { hasErrno, systemErrorText } from "./system-error.ts";

export const PRIVATE_MODE = 0o600;
const OTHERS = 0o007;

/** Whether users other than the file's owner and group have access to it. Windows has no such modes. */
const isOpenToOthers = ({ mode }: Pick<Stats, "mode">): boolean =>
  process.platform !== "win32" && (mode & OTHERS) !== 0;

/** CONFIG_INVALID for a file. `what` names its content, as in "private key". */
export function fileError(what: string, file: string, reason: string, next: string, cause?: unknown): AlthingError {
  const options = { details: { file, next }, cause };
  return new AlthingError("CONFIG_INVALID", `Cannot use the ${what} ${file}: ${reason}`, options);
}

/** Fails with CONFIG_INVALID. */
export const readPublicFile = (what: string, file: string): string => read(what, file, false);

/** Fails with CONFIG_INVALID, also if users other than the file's owner and group have access to it. */
export const readPrivateFile = (what: string, file: string): string => read(what, file, true);

/** As `readPrivateFile`, without blocking the event loop. `next` is the advice if the file cannot be read. */
export async function loadPrivateFile(what: string, file: string, next: string): Promise<string> {
  try {
    if (isOpenToOthers(await stat(file))) throw openToOthers(what, file);
    return textOf(what, file, await readFile(file));
  } catch (error) {
    throw hasErrno(error) ? fileError(what, file, systemErrorText(error), next, error) : error;
  }
}

const openToOthers = (what: string, file: string): AlthingError =>
  fileError(what, file, "the file is accessible to other users", `chmod 600 ${shellWord(file)}`);

function textOf(what: string, file: string, bytes: Uint8Array): string {
  const text = textOfFile(bytes);
  if (text !== undefined) return text;
  throw fileError(what, file, "it is not UTF-8 text", "save it as UTF-8");
}

function read(what: string, file: string, isPrivate: boolean): string {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(file, "r");
    if (isPrivate && isOpenToOthers(fstatSync(descriptor))) throw openToOthers(what, file);
    return textOf(what, file, readFileSync(descriptor));
  } catch (error) {
    if (!hasErrno(error)) throw error;
    throw fileError(what, file, systemErrorText(error), "check the path and its permissions", error);
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/** Replaces a file atomically, so that a node that reloads it never reads a part. Fails with system errors. */
export function replaceFile(file: string, text: string, mode = 0o644): void {
  const temporary = `${file}.new`;
  rmSync(temporary, { force: true }); // an existing file would keep its mode
  writeNewFile(temporary, text, mode);
  renameSync(temporary, file);
}

/** Fails with system errors; EEXIST if the file exists. */
export function writeNewFile(file: string, text: string, mode: number): void {
  const descriptor = openSync(file, "wx", mode);
  try {
    writeFileSync(descriptor, text);
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
