/** A running cluster with a user, and a scratch directory for files that go into it and come back. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { CreateBucketCommand, S3Client, type S3ClientConfig } from "@aws-sdk/client-s3";
import { type Credentials, firstUserKey } from "../../../../src/cli/dev/first-user.ts";
import { ApiClient } from "../../../../src/client/http/api-client.ts";
import { althingSpec } from "../althing-spec.ts";
import { atExit } from "../at-exit.ts";
import { Cluster } from "../cluster.ts";
import { ClusterCertificates } from "../cluster-certificates.ts";
import { freePorts } from "../free-ports.ts";
import { runTool } from "./tools.ts";

const FIRST_USER_MS = 60_000;

export class S3Site {
  readonly cluster: Cluster;
  readonly key: Credentials;
  readonly certificates: ClusterCertificates;
  /** The CA that verifies the nodes at `tlsEndpoint`. */
  readonly caFile: string;
  /** For files of the tests. It is deleted at the end. */
  readonly scratch: string;
  readonly #forget: () => void;
  readonly #clients: S3Client[] = [];

  /** `folder`: as in `ClusterOptions`. `flags` are added for every node. */
  static async open({
    flags = [],
    flagsOf,
    ...where
  }: {
    readonly folder?: string;
    readonly flags?: readonly string[];
    readonly flagsOf?: (node: number) => readonly string[];
  } = {}): Promise<S3Site> {
    const certificates = new ClusterCertificates();
    const cluster = await Cluster.start(althingSpec({ flags, flagsOf, certificates }), {
      ports: await freePorts(6),
      ...where,
    });
    try {
      const { signal } = new AbortController();
      const endpoints = cluster.endpoints.map((one) => `http://${one}`);
      const client = new ApiClient(endpoints, { timeoutMs: FIRST_USER_MS, signal });
      return new S3Site(cluster, await firstUserKey(client, cluster.folder), certificates);
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  private constructor(cluster: Cluster, key: Credentials, certificates: ClusterCertificates) {
    this.certificates = certificates;
    this.caFile = certificates.caFile;
    this.cluster = cluster;
    this.key = key;
    this.scratch = mkdtempSync(join(tmpdir(), "althing-s3-"));
    this.#forget = atExit(() => rmSync(this.scratch, { recursive: true, force: true }));
  }

  endpoint(node: number): string {
    return `http://${this.cluster.node(node).endpoint}`;
  }

  tlsEndpoint(node: number): string {
    return `https://${this.cluster.node(node).endpoint}`;
  }

  /** The variables that AWS's tools and SDKs read, and others too. */
  get env(): Readonly<Record<string, string>> {
    return {
      AWS_ACCESS_KEY_ID: this.key.accessKeyId,
      AWS_SECRET_ACCESS_KEY: this.key.secretAccessKey,
      AWS_DEFAULT_REGION: "us-east-1",
      AWS_EC2_METADATA_DISABLED: "true", // or it queries the network for a region
    };
  }

  /** AWS's SDK with its default settings. */
  client(node: number, options: S3ClientConfig = {}): S3Client {
    const to = { endpoint: this.endpoint(node), region: "us-east-1", credentials: this.key };
    const client = new S3Client({ ...to, ...options });
    this.#clients.push(client);
    return client;
  }

  async makeBucket(name: string): Promise<void> {
    await this.client(1).send(new CreateBucketCommand({ Bucket: name }));
  }

  /** Runs `aws` against one node, over TLS. Returns its output. */
  async aws(node: number, ...args: readonly string[]): Promise<string> {
    // Version 1 of the AWS CLI would presign with Signature Version 2.
    writeFileSync(join(this.scratch, "aws-config"), "[default]\ns3 =\n  signature_version = s3v4\n");
    const to = ["--endpoint-url", this.tlsEndpoint(node), "--ca-bundle", this.caFile];
    return await runTool("aws", [...to, ...args], {
      env: { ...this.env, AWS_CONFIG_FILE: join(this.scratch, "aws-config") },
      cwd: this.scratch,
    });
  }

  /** Kills a node, waits until the others have a leader, and returns what brings the node back. */
  async kill(node: number): Promise<() => Promise<void>> {
    const { process } = this.cluster.node(node);
    await process.kill();
    await this.cluster.ready();
    return async () => {
      process.start();
      await this.cluster.ready();
    };
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.destroy();
    await this.cluster.close();
    this.#forget();
    rmSync(this.scratch, { recursive: true, force: true });
  }
}

/** Characters that URLs and XML encode. */
export const ODD_NAME = "a b+c%20d&e/ünï 'x' (1).txt";

/**
 * Writes a directory with `count` small files, one of `bigBytes`, and what clients and servers get wrong: an empty
 * file, one just above the size that is kept next to its name, an odd name, two files of the same contents, and a file
 * next to a directory whose name begins like its own.
 */
export function writeTree(
  folder: string,
  { count, bigBytes }: { readonly count: number; readonly bigBytes: number },
): void {
  const write = (name: string, contents: Uint8Array | string): void => {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), contents);
  };
  write("empty", "");
  write(ODD_NAME, "hello");
  write("notes", "a file");
  write("notes-old/twin-1", noise(5_000, 7));
  write("notes-old/twin-2", noise(5_000, 7));
  write("edge", noise(4_097, 8));
  for (let i = 0; i < count; i++) write(`small/${i % 10}/${i}.dat`, noise((i * 977) % 9_000, i + 100));
  write("big", noise(bigBytes, 9));
}

/** Bytes that no client or disk can compress, the same for each run (xorshift32). */
export function noise(length: number, seed: number): Uint8Array {
  const words = new Uint32Array(Math.ceil(length / 4));
  let state = Math.imul(seed, 2_654_435_761) | 1; // never 0, which has no successor
  for (let i = 0; i < words.length; i++) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    words[i] = state;
  }
  return new Uint8Array(words.buffer, 0, length);
}
