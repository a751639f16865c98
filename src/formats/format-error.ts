import { AlthingError } from "../base/errors.ts";

/** A file is corrupt, unsupported or above a limit, or a value does not fit its column. SQL translates it. */
export class FormatError extends AlthingError {
  constructor(message: string, cause?: unknown) {
    super("JOB_FAILED", message, { details: { reason: "bad-file" }, cause });
  }
}
