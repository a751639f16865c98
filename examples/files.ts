// Object storage: buckets of files of any size, stored on the cluster's disks.
// Run it:  npx node examples/files.ts
import { openAsBlob } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { start } from "althing";

const dir = await mkdtemp(join(tmpdir(), "files-"));
{
  await using node = await start({ dir });
  const { files } = node;
  await files.createBucket("notes");
  await files.write("notes/2024/hello.txt", "hello", { contentType: "text/plain" });
  await files.write("notes/2024/files.ts", await openAsBlob(fileURLToPath(import.meta.url))); // streamed
  console.log(await files.text("notes/2024/hello.txt"));

  await Promise.all(["one", "two", "three"].map((line) => files.append("notes/log", `${line}\n`))); // exactly once
  console.log("lines in the log:", (await files.text("notes/log")).trimEnd().split("\n").length);

  await files.rename("notes/2024/", "notes/old/"); // renames the whole folder atomically
  for await (const entry of files.list("notes/", { delimiter: "/" })) console.log(entry.type, entry.path);

  let bytes = 0;
  for await (const piece of files.stream("notes/old/files.ts")) bytes += piece.length;
  console.log("read in pieces:", bytes === (await files.stat("notes/old/files.ts")).size);
}
await rm(dir, { recursive: true });
