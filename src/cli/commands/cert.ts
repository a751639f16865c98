/** `althing cert issue | list | renew | rotate-ca`. They change only files; running nodes reload theirs. */
import type { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import path from "node:path";
import { checkName } from "../../access/user-rows.ts";
import { shellWord } from "../../base/shell-word.ts";
import { readPrivateFile } from "../../host/private-file.ts";
import { LOOPBACK_HOSTS, type Subject } from "../../host/tls/authority.ts";
import {
  anchorOf,
  commonNameOf,
  DAY_MS,
  expiryOf,
  hostsOf,
  nodeOf,
  parsePrivateKey,
  readCertificates,
  showTime,
} from "../../host/tls/certificate.ts";
import { CA_FILE } from "../../host/tls/node-certificates.ts";
import { CA_KEY_FILE, ClusterDirectory, type PairFiles } from "../certs/cluster-directory.ts";
import { CLUSTER_DIRECTORY } from "../choices.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { hint } from "../invocation.ts";
import { right, shrink } from "../table.ts";

interface CertOptions extends GlobalOptions {
  readonly dir?: string;
}

interface SubjectOptions extends CertOptions {
  readonly id?: number;
  readonly user?: string;
  readonly days?: number;
}

interface Issued extends PairFiles {
  readonly certificate: X509Certificate;
  readonly subject: Subject;
}

const COPY_NOTE = "Copy each node's certs directory to its machine. Nodes reload the files without a restart.";

export async function issue(
  context: CommandContext,
  options: SubjectOptions & { readonly altNames?: readonly string[]; readonly force?: boolean },
): Promise<void> {
  const { id: node, user, altNames: names } = options;
  if ((node === undefined) === (user === undefined) || (node === undefined) !== (names === undefined))
    throw new CliFailure("usage", "Cannot issue a certificate: give either --user, or --id and --alt-names");
  const directory = directoryOf(context, options);
  if (user !== undefined) checkName("user", user);
  const subject: Subject =
    node === undefined
      ? { type: "user", name: user ?? "" }
      : {
          type: "node",
          node: { cluster: directory.cluster, nodeId: node },
          hosts: [...(names ?? []), ...LOOPBACK_HOSTS],
        };
  const files = directory.filesOf(subject);
  if (existsSync(files.certFile) && options.force !== true) {
    const selector = node === undefined ? `--user ${user}` : `--id ${node}`;
    const next = `${hint(`cert renew ${selector} --dir ${shellWord(directory.path)}`)} renews it, and --force replaces it`;
    throw new CliFailure("conflict", `Cannot issue a certificate: ${files.certFile} exists`, { next });
  }
  directory.issue(subject, { days: options.days });
  show(context, [read(files)]);
  context.output.note(`Its private key is ${files.keyFile}`);
}

export async function list(context: CommandContext, options: CertOptions): Promise<void> {
  const directory = directoryOf(context, options);
  const authorities = directory.trusted().map((certificate) => ({ certificate, certFile: directory.file(CA_FILE) }));
  show(context, [...authorities, ...directory.issued().map(read)]);
}

export async function renew(
  context: CommandContext,
  options: SubjectOptions & { readonly newKey?: boolean },
): Promise<void> {
  const directory = directoryOf(context, options);
  const { id: node, user, days } = options;
  const isSelected = ({ subject }: Issued): boolean =>
    (node ?? user) === undefined || (subject.type === "node" ? subject.node.nodeId === node : subject.name === user);
  const selected = directory.issued().map(read).filter(isSelected);
  // Each of the two options selects at most one.
  if (selected.length < Math.max(1, Number(node !== undefined) + Number(user !== undefined)))
    throw new CliFailure("notFound", `Cannot renew: ${directory.path} has no such certificate`, {
      next: hint(`cert list --dir ${shellWord(directory.path)}`),
    });
  // A new CA never certifies an old key. It may be stolen, and a node shows its new certificate to every client.
  const authorities = [directory.authority().certificate];
  const keepsKey = ({ certificate }: Issued): boolean =>
    options.newKey !== true && anchorOf([certificate], authorities) !== undefined;
  // All keys are read first, so that a missing one changes nothing.
  const keys = selected.map((one) => (keepsKey(one) ? readKey(one.keyFile) : undefined));
  for (const [i, { subject, certificate }] of selected.entries()) {
    // A user's short lifetime limits its access.
    const keepsDays = days === undefined && subject.type !== "node";
    const before = Math.round((certificate.validToDate.getTime() - certificate.validFromDate.getTime()) / DAY_MS);
    directory.issue(subject, { days: keepsDays ? Math.max(1, before) : days, key: keys[i] });
    if (keepsDays && directory.trusted().some(({ validTo }) => validTo === certificate.validTo))
      context.output.note(
        `The expiry of a CA may have shortened the certificate of ${subject.name}; --days extends it`,
      );
  }
  show(context, selected.map(read));
  if (selected.some(({ subject }) => subject.type === "node")) context.output.note(COPY_NOTE);
}

export async function rotateCa(
  context: CommandContext,
  options: CertOptions & { readonly finish?: boolean },
): Promise<void> {
  const directory = directoryOf(context, options);
  const { certificate } = directory.authority();
  // The new CA comes first. If its key is missing, the first step was interrupted, and must be repeated.
  const [first, ...others] = directory.trusted();
  const isRotating = others.length > 0 && first?.fingerprint256 === certificate.fingerprint256;
  const command = (words: string): string => hint(`cert ${words} --dir ${shellWord(directory.path)}`);
  const old = directory
    .issued()
    .map(read)
    .find((one) => anchorOf([one.certificate], [certificate]) === undefined);
  const renewal = `when all nodes and clients have the new ${CA_FILE}, ${command("renew")}`;
  if (options.finish !== true) {
    if (isRotating)
      throw new CliFailure("conflict", "Cannot rotate the CA: a rotation is in progress", {
        next: old === undefined ? command("rotate-ca --finish") : renewal,
      });
    directory.addAuthority([certificate]);
  } else {
    if (!isRotating)
      throw new CliFailure("conflict", "Cannot finish the rotation: none is in progress", {
        next: command("rotate-ca"),
      });
    if (old !== undefined) {
      const next = `${renewal}, or delete the certificate if its node or user was removed`;
      throw new CliFailure("conflict", `Cannot finish the rotation: the old CA has signed ${old.certFile}`, { next });
    }
    directory.trust([certificate]);
  }
  await list(context, options);
  context.output.note(`${COPY_NOTE} Give clients the new ${CA_FILE}.`);
  if (options.finish !== true) context.output.note(`When all of them have it: ${command("renew")}`);
}

function directoryOf({ env }: CommandContext, { dir }: CertOptions): ClusterDirectory {
  const profile = env["ALTHING_PROFILE"] ?? "";
  const directory = new ClusterDirectory(dir ?? (profile === "" ? CLUSTER_DIRECTORY : path.dirname(profile)));
  if (directory.hasAuthority) return directory;
  const next = `set --dir to the directory that ${hint("init")} has created`;
  throw new CliFailure("notFound", `Cannot find the CA: ${directory.file(CA_KEY_FILE)} does not exist`, { next });
}

function readKey(file: string): string {
  const pem = readPrivateFile("private key", file);
  parsePrivateKey(file, pem);
  return pem;
}

function read(files: PairFiles): Issued {
  const [certificate] = readCertificates("certificate", files.certFile);
  const node = nodeOf(certificate);
  const subject: Subject =
    node === undefined
      ? { type: "user", name: path.basename(files.certFile, ".crt") }
      : { type: "node", node, hosts: hostsOf(certificate) };
  return { ...files, certificate, subject };
}

const columns = ["TYPE", "NAME", "EXPIRES", right("DAYS"), shrink("HOSTS"), "FILE"];

function show({ output }: CommandContext, all: readonly Pick<Issued, "certificate" | "certFile">[]): void {
  const certificates = all.map(({ certificate, certFile: file }) => {
    const node = nodeOf(certificate);
    const type = certificate.ca ? "ca" : node === undefined ? "user" : "node";
    const name = node === undefined ? (commonNameOf(certificate) ?? "") : String(node.nodeId);
    return { type, name, expiresAtMs: expiryOf(certificate), hosts: hostsOf(certificate), file };
  });
  output.record({ certificates });
  output.table(
    columns,
    certificates.map(({ type, name, expiresAtMs, hosts, file }) => {
      const days = Math.floor((expiresAtMs - Date.now()) / DAY_MS);
      return [
        type,
        name,
        showTime(expiresAtMs),
        days < 0 ? "expired" : String(days),
        hosts.length === 0 ? "-" : hosts.join(","),
        file,
      ];
    }),
  );
}
