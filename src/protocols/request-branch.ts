/**
 * Finds the branch that the credentials of an HTTP request name. Nothing is verified here: that branch's authenticator
 * does it, and that of `main` rejects such credentials (branch-access/one-place).
 */
import { branchIn } from "../access/branch-name.ts";

type Headers = Readonly<Record<string, string | readonly string[] | undefined>>;

/** The key of a signature of version 4 or 2, or a token. */
const IN_HEADER = /^AWS4\S* .*?Credential=([^/,\s]*)|^AWS ([^:]*)|^(?:bearer +)?(\S*)$/i;
const PARAMETERS = ["X-Amz-Credential", "AWSAccessKeyId", "X-Althing-Grant", "access_token"];
const FORM_FIELDS = ["x-amz-credential", "awsaccesskeyid"];

/** Undefined: `main`. Almost free for a request without a `~`. */
export function branchOfRequest(url: string, headers: Headers): string | undefined {
  const header = headers["token"] ?? headers["authorization"];
  const inHeader = typeof header === "string" && header.includes("~") ? IN_HEADER.exec(header) : null;
  const named = branchIn(inHeader?.slice(1).find((one) => one !== undefined));
  const at = url.indexOf("?");
  if (named !== undefined || at < 0 || !/~|%7e/i.test(url)) return named;
  const query = new URLSearchParams(url.slice(at + 1));
  return firstBranch(PARAMETERS.map((name) => query.get(name)));
}

/** The fields of an S3 form, by their names in lower case. */
export const branchOfForm = (fields: ReadonlyMap<string, string>): string | undefined =>
  firstBranch(FORM_FIELDS.map((name) => fields.get(name)));

/** The scope of a signature follows its key after a slash. */
const firstBranch = (credentials: readonly (string | null | undefined)[]): string | undefined =>
  credentials.map((one) => branchIn(one?.split("/", 1)[0])).find((name) => name !== undefined);
