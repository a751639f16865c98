/** Makes the entries of a directory durable. */
import { open } from "node:fs/promises";

export async function syncDirectory(directory: string): Promise<void> {
  await using handle = await open(directory, "r");
  await handle.sync();
}
