/**
 * The CA of nodes without configured certificates: one for each user of the operating system, created on first use. So
 * the nodes that one user starts on one machine authenticate each other without any setup, and other users cannot
 * connect to their peer ports (design/security.md#certificates).
 *
 * local-ca/created-once. Nodes that start at the same time all use the same CA. Each writes a complete file and links
 *     it into place, which succeeds for only one.
 * local-ca/own-directory. The CA is used only from a directory that belongs to the user and is closed to all others.
 */
import { randomUUID } from "node:crypto";
import { existsSync, linkSync, lstatSync, mkdirSync, rmSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import path from "node:path";
import { fileError, PRIVATE_MODE, readPrivateFile, writeNewFile } from "../private-file.ts";
import { hasErrno, systemErrorText } from "../system-error.ts";
import { Authority } from "./authority.ts";
import { expiryOf, parseCertificates, parsePrivateKey } from "./certificate.ts";

const WHAT = "local CA";
const ANOTHER_PLACE = "set XDG_STATE_HOME to a directory that only you can write";

/** The directories in which the CA may be, in order of preference. */
export function localAuthorityDirectories(): readonly string[] {
  // Service accounts and containers often have no writable home directory.
  const fallback = path.join(tmpdir(), `althing-state-${process.getuid?.() ?? "user"}`);
  try {
    // An empty or relative path would put the CA's key into the working directory, which may be a repository.
    const configured = process.env["XDG_STATE_HOME"] ?? "";
    const state = path.isAbsolute(configured) ? configured : path.join(homedir(), ".local", "state");
    return path.isAbsolute(state) ? [path.join(state, "althing"), fallback] : [fallback];
  } catch (error) {
    if (!hasErrno(error)) throw error;
    return [fallback];
  }
}

/** Creates the CA if there is none, and returns the file with its certificate and key. Fails with CONFIG_INVALID. */
export function localAuthorityFile(): string {
  let failure: unknown;
  for (const directory of localAuthorityDirectories()) {
    try {
      return createdIn(directory);
    } catch (error) {
      if (!hasErrno(error)) throw error;
      failure = fileError(WHAT, directory, systemErrorText(error), ANOTHER_PLACE, error);
    }
  }
  throw failure;
}

function createdIn(directory: string): string {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const { uid, mode } = lstatSync(directory);
  // local-ca/own-directory
  if (process.getuid !== undefined && (uid !== process.getuid() || (mode & 0o077) !== 0))
    throw fileError(WHAT, directory, "other users have access to the directory", `chmod 700 it, or ${ANOTHER_PLACE}`);
  const file = path.join(directory, "local-ca.pem");
  if (existsSync(file)) return file;
  const { cert, key } = Authority.create().pair;
  const temporary = `${file}.${randomUUID()}`;
  try {
    writeNewFile(temporary, cert + key, PRIVATE_MODE);
    linkSync(temporary, file); // local-ca/created-once
  } catch (error) {
    if (!hasErrno(error) || error.code !== "EEXIST") throw error;
  } finally {
    rmSync(temporary, { force: true });
  }
  return file;
}

/** Fails with CONFIG_INVALID. */
export function readLocalAuthority(file: string = localAuthorityFile()): Authority {
  const pem = readPrivateFile(WHAT, file);
  const [certificate] = parseCertificates(WHAT, file, pem);
  if (expiryOf(certificate) < Date.now())
    throw fileError(WHAT, file, "it has expired", "delete the file; the nodes then create a new one");
  return new Authority(certificate, parsePrivateKey(file, pem));
}
