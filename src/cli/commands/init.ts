/** `althing init`: creates the CA, certificates, configuration files and first administrator of a new cluster. */
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import path from "node:path";
import { SCRAM_SALT_BYTES, scramVerifier } from "../../access/scram-verifier.ts";
import { checkName, checkPassword } from "../../access/user-rows.ts";
import { shellWord } from "../../base/shell-word.ts";
import type { ClientProfile } from "../../client/client-profile.ts";
import { readLine } from "../../client/connection-settings.ts";
import { DEFAULT_PORT } from "../../client/endpoint-url.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import { makeDirectory } from "../../host/make-directory.ts";
import { type Address, formatAddress, parseAddress } from "../../host/network/address.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { PRIVATE_MODE, replaceFile, writeNewFile } from "../../host/private-file.ts";
import { hasErrno } from "../../host/system-error.ts";
import { LOOPBACK_HOSTS } from "../../host/tls/authority.ts";
import { CA_FILE } from "../../host/tls/node-certificates.ts";
import { CERTS_DIRECTORY } from "../../server/certificates.ts";
import { completeSettings, type NodeConfigFile, parseNodeConfig } from "../../server/config/node-config.ts";
import type { FirstAdministrator } from "../../server/first-administrator.ts";
import { CA_KEY_FILE, ClusterDirectory, PROFILE_FILE, USERS } from "../certs/cluster-directory.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { hint } from "../invocation.ts";
import { readSecret } from "../users/password.ts";

interface InitOptions extends GlobalOptions {
  readonly dir: string;
  readonly cluster?: string;
  readonly user: string;
  readonly passwordFile?: string;
  readonly nodeZones?: readonly string[];
  readonly altNames?: readonly string[];
  readonly days?: number;
}

const CONFIG_FILE = "node.json";
const IGNORE_FILE = ".gitignore";

export async function init(context: CommandContext, hosts: readonly string[], options: InitOptions): Promise<void> {
  const { output } = context;
  // The paths of its files are normalized too. For the operating system, `missing/../a` is not `a`.
  const directory = new ClusterDirectory(path.normalize(options.dir));
  if (existsSync(directory.path) && readdirSync(directory.path).length > 0) throw notEmpty(directory);
  const { cluster = nodeDefaults.cluster, user } = options;
  const addresses = hosts.map(addressOf);
  const configs = configsOf(cluster, addresses, options.nodeZones);
  const administrator = await administratorOf(context, options);
  await makeDirectory(directory.path, { mode: 0o700 });
  claim(directory);
  try {
    write(directory, { ...options, cluster, addresses, configs, administrator });
  } catch (error) {
    const files = [CA_FILE, CA_KEY_FILE, PROFILE_FILE].flatMap((name) => [name, `${name}.new`]);
    for (const name of [...files, USERS, ...configs.map(({ id }) => `node-${id}`), IGNORE_FILE])
      rmSync(directory.file(name), { recursive: true, force: true });
    throw error;
  }
  const nodes = configs.map(({ id, listen }) => ({ id, listen, config: directory.file(`node-${id}`, CONFIG_FILE) }));
  const profile = directory.file(PROFILE_FILE);
  output.record({ cluster, dir: path.resolve(directory.path), profile, administrator: user, nodes });
  output.line(`created cluster ${cluster} with administrator ${user} in ${directory.path}`);
  output.note("Copy each node's directory to its machine, and start the node there:");
  for (const { listen, config } of nodes) output.note(`  ${hint(`node --config ${shellWord(config)}`)}  # ${listen}`);
  output.note(`Then connect as ${user}: ${hint(`status --profile ${shellWord(profile)}`)}`);
  if (administrator.passwordVerifier === undefined) output.note(`${user} has a client certificate, and no password`);
  output.note(
    `Keep ${directory.file(CA_KEY_FILE)} secret and backed up. It can certify any user, and no node needs it.`,
  );
}

function notEmpty(directory: ClusterDirectory): CliFailure {
  const next = `choose another --dir; ${hint("cert issue")} adds a certificate to an existing cluster`;
  return new CliFailure("conflict", `Cannot create a cluster in ${directory.path}: it is not empty`, { next });
}

/** Creates the first file exclusively, because another process may have used the directory during the prompt. */
function claim(directory: ClusterDirectory): void {
  const file = directory.file(IGNORE_FILE);
  try {
    writeNewFile(file, "*\n", 0o644); // `init` often runs in a repository
    if (readdirSync(directory.path).length > 1) throw notEmpty(directory);
  } catch (error) {
    if (hasErrno(error) && error.code === "EEXIST") throw notEmpty(directory);
    rmSync(file, { force: true });
    throw error;
  }
}

function addressOf(text: string): Address {
  const address = parseAddress(/:\d+$/.test(text) ? text : `${text}:${DEFAULT_PORT}`);
  if (address.host !== "0.0.0.0" && address.host !== "::") return address;
  throw new CliFailure("usage", `Cannot use ${text}: nodes cannot connect to it`, {
    next: "name the machine's address",
  });
}

function configsOf(
  cluster: string,
  addresses: readonly Address[],
  nodeZones?: readonly string[],
): readonly NodeConfigFile[] {
  if (nodeZones !== undefined && nodeZones.length !== addresses.length) {
    const counts = `${nodeZones.length} zones for ${addresses.length} nodes`;
    throw new CliFailure("usage", `Cannot use --node-zones: it has ${counts}`, {
      next: "name one zone for each address",
    });
  }
  const initialCluster = addresses.map(({ host, port }, i) => ({
    id: i + 1,
    peer: formatAddress({ host, port: port + 1 }),
  }));
  return addresses.map((address, i) => {
    const listen = formatAddress(address);
    if (initialCluster.some(({ peer }) => peer === listen)) {
      const next = "leave a gap: each node also uses the port after its own";
      throw new CliFailure("usage", `Cannot use ${listen}: it is the peer port of another node`, { next });
    }
    const zone = nodeZones?.[i];
    const config = {
      cluster,
      id: i + 1,
      ...(zone === undefined ? {} : { zone }),
      listen,
      dir: "data",
      certsDir: CERTS_DIRECTORY,
      initialCluster,
    };
    completeSettings([parseNodeConfig(config, "the arguments")]); // fails as the node would
    return config;
  });
}

async function administratorOf(context: CommandContext, options: InitOptions): Promise<FirstAdministrator> {
  const { user: name, passwordFile } = options;
  checkName("user", name);
  if (passwordFile === undefined && !process.stdin.isTTY) return { name };
  const password =
    passwordFile === undefined
      ? await readSecret(context, `password of ${name}`)
      : readLine("password file", passwordFile);
  checkPassword(name, password);
  const salt = randomBytes(SCRAM_SALT_BYTES);
  return { name, passwordVerifier: await scramVerifier(password, { salt, kernels: nodeKernels }) };
}

interface NewCluster extends Pick<InitOptions, "altNames" | "days"> {
  readonly cluster: string;
  readonly addresses: readonly Address[];
  readonly configs: readonly NodeConfigFile[];
  readonly administrator: FirstAdministrator;
}

function write(directory: ClusterDirectory, plan: NewCluster): void {
  const { cluster, addresses, configs, administrator, altNames = [], days } = plan;
  const json = (value: object): string => `${JSON.stringify(value, null, 2)}\n`;
  directory.addAuthority([]);
  for (const [i, { host }] of addresses.entries()) {
    const nodeId = i + 1;
    mkdirSync(directory.file(`node-${nodeId}`), { mode: 0o700 });
    directory.issue(
      { type: "node", node: { cluster, nodeId }, hosts: [host, ...altNames, ...LOOPBACK_HOSTS] },
      { days },
    );
    replaceFile(directory.file(`node-${nodeId}`, CONFIG_FILE), json({ ...configs[i], administrator }), PRIVATE_MODE);
  }
  const subject = { type: "user", name: administrator.name } as const;
  directory.issue(subject, { days });
  const files = new ClusterDirectory("").filesOf(subject);
  const endpoints = addresses.map((address) => `https://${formatAddress(address)}`);
  const profile: ClientProfile = { cluster, endpoints, caFile: CA_FILE, ...files };
  replaceFile(directory.file(PROFILE_FILE), json(profile));
}
