/** One embedded node of the built package, and the ways to reach it. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { root } from "../../scripts/lib/repository.ts";
import type * as Library from "../../src/althing.ts";

type Apis = Pick<Library.Client, "sql" | "files" | "db" | "kv">;
/** Returns what the program prints. */
type Program = (args: readonly string[], input?: string) => Promise<string>;

export interface Interfaces extends AsyncDisposable {
  readonly directory: string;
  readonly node: Library.EmbeddedNode;
  readonly libraries: readonly (readonly [name: string, apis: Apis])[];
  readonly command: Program;
  readonly psql: Program;
  readonly etcdctl: Program;
  /** Its first argument is a path below `/_althing/v1/`. */
  readonly curl: Program;
}

export const built = <T>(entry: string): Promise<T> =>
  import(pathToFileURL(join(root, `dist/bundle/${entry}.js`)).href) as Promise<T>; // the bundle of that entry point

export async function openInterfaces(directory: string): Promise<Interfaces> {
  const { start, open } = await built<typeof Library>("althing");
  await using stack = new AsyncDisposableStack();
  const node = stack.use(await start({ dir: join(directory, "node") }));
  const client = stack.use(await open(node.address));
  const ALTHING_TOKEN = readFileSync(join(directory, "node/admin.token"), "utf8").trim();
  const env = { ...process.env, ALTHING_TOKEN, ALTHING_ENDPOINTS: node.address, ETCDCTL_ENDPOINTS: node.address };
  const program =
    (file: string, ...first: string[]): Program =>
    async (args, input) => {
      const running = promisify(execFile)(file, [...first, ...args], { cwd: directory, env, maxBuffer: Infinity });
      running.child.stdin?.end(input);
      return (await running).stdout;
    };
  const curl = program("curl", "--silent", "--show-error", "--fail");
  const opened = stack.move();
  return {
    ...{ directory, node },
    libraries: Object.entries({ embedded: node, client }),
    command: program(process.execPath, join(root, "dist/bundle/main.js")),
    psql: program("psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", node.connectionString),
    etcdctl: program("etcdctl", "--command-timeout=60s"),
    curl: ([path, ...args]) => curl([`http://${node.address}/_althing/v1/${path}`, ...args]),
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}
