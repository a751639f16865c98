/** `althing backup FILE`: saves the key-value store, the keyspace and the files. `restore.ts` reads the result. */
import { existsSync } from "node:fs";
import path from "node:path";
import { downloadBackup } from "../../backup/snapshot-download.ts";
import { summaryJson, summaryText } from "../backup/summary.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { hint, shellWord } from "../invocation.ts";
import { showBytes } from "../parse.ts";

interface BackupOptions extends ClientOptions {
  readonly force?: boolean;
}

export async function backup(context: CommandContext, name: string, options: BackupOptions): Promise<void> {
  const { output, signal } = context;
  const file = path.resolve(name);
  if (options.force !== true && existsSync(file)) {
    throw new CliFailure("conflict", `Cannot save to ${name}: the file exists`, {
      next: "choose another name, or replace it with --force",
    });
  }
  const into = path.dirname(file);
  if (!existsSync(into)) {
    throw new CliFailure("notFound", `Cannot save to ${name}: the directory ${into} does not exist`, {
      next: "create the directory first",
    });
  }
  const client = await context.client(options);
  const summary = await downloadBackup(client, file, {
    signal,
    onProgress: (bytes) => output.progress(`Saving, ${showBytes(bytes)} so far`),
  });
  output.progress("");
  output.record({ file, endpoint: client.endpoint, ...summaryJson(summary) });
  output.line(`saved ${summaryText(summary)} to ${name}`);
  output.note(`Restore it as a new cluster: ${hint(`restore ${shellWord(file)} --dir DIR`)}`);
}
