/** `althing fs object-lock`: shows or enables the object lock of a bucket. */
import type { ObjectLock } from "../../fs/files/file-service.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { withFiles } from "../files/connection.ts";
import { plural } from "../show.ts";

interface ObjectLockOptions extends ClientOptions {
  readonly enable?: boolean;
  /** Days. */
  readonly governance?: number;
  readonly compliance?: number;
}

export async function objectLock(
  context: CommandContext,
  bucket: string,
  { enable = false, governance, compliance, ...options }: ObjectLockOptions,
): Promise<void> {
  const { output, signal } = context;
  const count = governance ?? compliance;
  if (governance !== undefined && compliance !== undefined) {
    throw new CliFailure("usage", "Cannot set the default retention: specify --governance or --compliance, not both");
  }
  if (count !== undefined && !enable) {
    throw new CliFailure("usage", "Cannot set the default retention: add --enable, because object lock is permanent");
  }
  const mode = governance === undefined ? "compliance" : "governance";
  await withFiles(context, options, async ({ files }) => {
    if (enable)
      await files.enableObjectLock(bucket, count === undefined ? null : { mode, count, unit: "days" }, { signal });
    const lock = await files.objectLock(bucket, { signal });
    output.record({ bucket, ...lock });
    output.line(`${bucket}: ${describe(lock)}`);
  });
}

function describe({ enabled, defaultRetention: rule }: ObjectLock): string {
  if (!enabled) return "object lock is disabled";
  if (rule === null) return "object lock is enabled, without a default retention";
  return `new files are retained for ${plural(rule.count, rule.unit.slice(0, -1))} in ${rule.mode} mode`;
}
