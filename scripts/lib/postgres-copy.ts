/**
 * Creates the image of an empty PostgreSQL from which the schema mirror starts (`src/host/schema-mirror-main.ts`).
 * PostgreSQL on WebAssembly takes five times as long to initialize its own catalog, which would delay a user's first
 * `\d`.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { constants, zstdCompressSync } from "node:zlib";
import { root } from "./repository.ts";

const folder = join(root, "dist");

/** Returns a name such as `postgres-0.5.17.tar.zst`. Other versions of the package may be unable to read the image. */
export function nameOfCopy(): string {
  const { optionalDependencies } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    readonly optionalDependencies: Readonly<Record<string, string>>;
  };
  return `postgres-${optionalDependencies["@electric-sql/pglite"]}.tar.zst`;
}

/** Does nothing if the image exists, or if the optional package is not installed. */
export async function makePostgresCopy(): Promise<void> {
  const path = join(folder, nameOfCopy());
  if (existsSync(path)) return;
  const pglite = await import("@electric-sql/pglite").catch(() => undefined);
  if (pglite === undefined) return;
  const database = await pglite.PGlite.create();
  await database.exec("CREATE ROLE althing SUPERUSER");
  await database.exec("VACUUM FULL");
  await database.exec("CHECKPOINT");
  const copy = Buffer.from(await (await database.dumpDataDir("none")).arrayBuffer());
  mkdirSync(folder, { recursive: true });
  writeFileSync(`${path}.new`, zstdCompressSync(copy, { params: { [constants.ZSTD_c_compressionLevel]: 12 } }));
  renameSync(`${path}.new`, path); // a running node may read it
  await database.close();
  for (const name of readdirSync(folder))
    if (name.startsWith("postgres-") && name !== nameOfCopy()) rmSync(join(folder, name));
}
