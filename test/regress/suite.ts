/**
 * Locates PostgreSQL's regression suite. It is not part of this repository: `apt-get source` downloads it into the
 * user's cache directory. apt runs with its own list directory, so it needs no root and changes no system file.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

const PACKAGE = "postgresql-15";

/** Creates the tables that the other files read. */
export const setupFile = "test_setup";

/** The files about features that applications use, in the order of PostgreSQL's schedule. */
export const suiteFiles: readonly string[] = `
  ${setupFile} boolean char name varchar text int2 int4 int8 oid float4 float8 bit numeric uuid enum money rangetypes
  strings numerology date time timetz timestamp timestamptz interval inet horology regex comments expressions unicode
  copy copyselect copydml insert insert_conflict create_misc create_table create_type create_schema create_index
  create_view index_including constraints triggers select drop_if_exists updatable_views errors select_into
  select_distinct select_distinct_on select_implicit select_having subselect union case join aggregates transactions
  random portals arrays update delete namespace matview groupingsets identity generated create_table_like async tsrf
  merge select_views portals_p2 foreign_key guc combocid advisory_lock functional_deps window json jsonb json_encoding
  jsonpath jsonb_jsonpath plancache limit plpgsql copy2 temp domain rangefuncs prepare truncate alter_table sequence
  rowtypes returning with fast_default`
  .trim()
  .split(/\s+/);

const run = (program: string, args: readonly string[], cwd?: string): string =>
  execFileSync(program, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });

/** The directory of the suite that matches the installed server. Downloads it on first use. */
export function downloadSuite(): string {
  const version = run("dpkg-query", ["--show", `--showformat=\${source:Version}`, PACKAGE]);
  const cache = join(process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache"), "althing");
  const suite = join(cache, `${PACKAGE}-regress-${version}`);
  if (existsSync(suite)) return suite;
  mkdirSync(cache, { recursive: true });
  const scratch = mkdtempSync(join(cache, "download-"));
  try {
    const apt = privateApt(scratch);
    run("apt-get", [...apt, "update"]);
    run("apt-get", [...apt, "source", "--download-only", `${PACKAGE}=${version}`], scratch);
    const archive = readdirSync(scratch).find((name) => name.includes(".orig.tar.")) ?? "";
    run("tar", ["-xf", archive, "--strip-components=3", "--wildcards", "*/src/test/regress"], scratch);
    renameSync(join(scratch, "regress"), suite);
    return suite;
  } catch (error) {
    throw new Error(
      `Cannot download the source of ${PACKAGE} ${version}: ${String(error)}\n` +
        "Upgrade the package if the archive no longer has this version, or pass an unpacked suite with --suite",
      { cause: error },
    );
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Options that make apt read source packages from the Debian archives that the system already uses. */
function privateApt(directory: string): readonly string[] {
  const format = "deb-src $(REPO_URI) $(RELEASE) $(COMPONENT)";
  const sources = run("apt-get", ["indextargets", "--format", format, "Origin: Debian"]).split("\n");
  if (sources[0] === "") throw new Error("apt has no package lists; run apt-get update");
  writeFileSync(join(directory, "sources.list"), [...new Set(sources)].join("\n"));
  for (const name of ["lists/partial", "parts", "cache"]) mkdirSync(join(directory, name), { recursive: true });
  return Object.entries({
    "Dir::Etc::SourceList": "sources.list",
    "Dir::Etc::SourceParts": "parts",
    "Dir::State::Lists": "lists",
    "Dir::Cache": "cache",
  }).flatMap(([option, name]) => ["-o", `${option}=${join(directory, name)}`]);
}
