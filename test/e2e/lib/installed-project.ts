/**
 * A user's project with the packed tarball installed, in a temporary directory. It needs no network: the declared
 * dependencies are links into this repository's `node_modules`, and an undeclared one is not found.
 */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readdir, readFile, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { root } from "../../../scripts/lib/repository.ts";
import { type CliResult, type RunningCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { freePorts } from "./free-ports.ts";

const run = promisify(execFile);

interface Manifest {
  readonly bin: { readonly althing: string };
  readonly dependencies: object;
  readonly optionalDependencies?: object;
}

/** Packs the built package into an empty directory. */
async function pack(directory: string): Promise<string> {
  await run("npm", ["pack", "--silent", "--ignore-scripts", "--pack-destination", directory], { cwd: root });
  return join(directory, ...(await readdir(directory)));
}

export class InstalledProject {
  readonly directory: string;
  readonly #command: string;
  readonly #nodes: RunningCli[] = [];

  private constructor(directory: string, command: string) {
    this.directory = directory;
    this.#command = command;
  }

  /** Packs the built package. `more` are further packages that the user has installed. */
  static async create(more: readonly string[]): Promise<InstalledProject> {
    const directory = await realpath(await mkdtemp(join(tmpdir(), "althing-installed-")));
    const installed = join(directory, "node_modules/althing");
    const tarball = process.env["ALTHING_TEST_TARBALL"] ?? (await pack(directory)); // set by `scripts/release.ts`
    await mkdir(installed, { recursive: true });
    await run("tar", ["-xzf", tarball, "--strip-components=1", "-C", installed]);
    const manifest = JSON.parse(await readFile(join(installed, "package.json"), "utf8")) as Manifest; // our own file
    for (const name of [...Object.keys({ ...manifest.dependencies, ...manifest.optionalDependencies }), ...more]) {
      const link = join(directory, "node_modules", name);
      await mkdir(dirname(link), { recursive: true });
      await symlink(join(root, "node_modules", name), link);
    }
    await writeFile(join(directory, "package.json"), '{"type":"module"}');
    return new InstalledProject(directory, join(installed, manifest.bin.althing));
  }

  /** Writes files, given by their paths in the project. */
  async write(files: Readonly<Record<string, string>>): Promise<void> {
    for (const [path, content] of Object.entries(files)) {
      await mkdir(dirname(join(this.directory, path)), { recursive: true });
      await writeFile(join(this.directory, path), content);
    }
  }

  /** Runs the installed `althing` command. */
  althing(...args: readonly string[]): Promise<CliResult> {
    return startCli(args, { script: this.#command, cwd: this.directory, input: "" }).done;
  }

  /** Runs a program of the project, in the directory of its file. */
  program(path: string, args: readonly string[] = [], input = ""): Promise<CliResult> {
    const script = join(this.directory, path);
    return startCli(args, { script, cwd: dirname(script), input }).done;
  }

  /** Starts a node whose data directory is inside the project, as that of `althing dev` is. Returns `host:port`. */
  async startNode(): Promise<string> {
    const [listen = "", peer = ""] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const dir = `.althing/node-${this.#nodes.length + 1}`;
    const args = ["node", "--json", "--dir", dir, "--listen", listen, "--peer-listen", peer];
    const node = startCli(args, { script: this.#command, cwd: this.directory });
    this.#nodes.push(node);
    await node.waitFor('"event":"ready"');
    await node.waitFor('"leader":1');
    return listen;
  }

  async close(): Promise<void> {
    for (const node of this.#nodes) node.child.kill("SIGTERM");
    await Promise.all(this.#nodes.map((node) => node.done));
    await rm(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
