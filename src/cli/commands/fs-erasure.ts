/** `althing fs erasure`: the erasure coding policy of a bucket. */
import { type ErasureLayout, layoutText, shardCount } from "../../fs/erasure/shard-layout.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { withFiles } from "../files/connection.ts";
import { plural } from "../show.ts";

export async function erasure(
  context: CommandContext,
  bucket: string,
  text: string | undefined,
  options: ClientOptions,
): Promise<void> {
  const { output, signal } = context;
  const change = text === undefined ? undefined : parseLayout(text);
  await withFiles(context, options, async ({ files }) => {
    if (change !== undefined) await files.setErasureCoding(bucket, change, { signal });
    const layout = change === undefined ? await files.erasureCoding(bucket, { signal }) : change;
    output.record({ bucket, layout: layout && { ...layout } });
    output.line(layout === null ? `${bucket}: replicated` : describeLayout(bucket, layout));
    if (change !== undefined)
      output.line("Files are converted in the background; `althing fs doctor` shows the progress");
  });
}

export function describeLayout(bucket: string, layout: ErasureLayout): string {
  const overhead = Number((shardCount(layout) / layout.dataShards).toFixed(2));
  const survives = `survives the loss of ${plural(layout.parityShards, "node")}`;
  return `${bucket}: erasure-coded ${layoutText(layout)}, which takes ${overhead} times the data and ${survives}`;
}

function parseLayout(text: string): ErasureLayout | null {
  if (text === "none") return null;
  const match = /^(\d{1,3})\+(\d{1,3})$/.exec(text);
  if (match !== null) return { dataShards: Number(match[1]), parityShards: Number(match[2]) };
  throw new CliFailure("usage", `Cannot use the layout "${text}": it must be like 4+2, or none`);
}
