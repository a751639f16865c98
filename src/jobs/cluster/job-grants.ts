/**
 * The tokens of the jobs that a worker handles. It requests them from its node, which decides each time whether the
 * job's submitter is still allowed to run it (job-access/within-submitter).
 *
 * job-grants/current. The node is asked once per `CHECK_MS`, so a job fails soon after a revocation. Its token loses
 *     the revoked permission immediately.
 * job-grants/end-with-job. The tokens of a job are invalid as soon as its worker has seen it end, or has exited.
 */
import { renameSync, writeFileSync } from "node:fs";
import { AlthingError } from "../../base/errors.ts";
import type { JobHeader } from "../../mapreduce/cluster/job-rows.ts";
import { Storages } from "../storages.ts";

/** The node's response. Only `masterToken` can write the output table, and tasks do not get it. */
export type Grant = { readonly token: string; readonly masterToken: string } | { readonly denial: string };

interface Entry {
  readonly header: JobHeader;
  readonly storages: Storages;
  /** The files from which executors read the token. */
  readonly files: Set<string>;
  token: string;
  masterToken: string;
  issuedMs: number;
  denial: string | undefined;
  checking: Promise<void> | undefined;
}

export interface GrantingNode {
  /** Resolves with undefined if the node cannot decide now. */
  grant(header: JobHeader): Promise<Grant | undefined>;
  revoke(job: string): void;
}

const CHECK_MS = 500;
/** Far below the lifetime of a token. Nodes cache the tokens that they have verified. */
const REPLACE_MS = 60_000;

export class JobGrants {
  readonly #url: string;
  readonly #node: GrantingNode;
  readonly #entries = new Map<string, Entry>();

  constructor(url: string, node: GrantingNode) {
    this.#url = url;
    this.#node = node;
    setInterval(() => {
      for (const entry of this.#entries.values()) void this.#check(entry);
    }, CHECK_MS).unref();
  }

  /** As `WorkerPorts.authorize`. */
  async authorize(jobs: readonly JobHeader[]): Promise<ReadonlyMap<string, string>> {
    const ids = new Set(jobs.map(({ id }) => id));
    for (const [id, { storages }] of this.#entries) {
      if (ids.has(id)) continue;
      storages.close();
      this.#entries.delete(id);
      this.#node.revoke(id); // job-grants/end-with-job
    }
    const denials = new Map<string, string>();
    for (const header of jobs) {
      const entry = this.#entries.get(header.id) ?? this.#add(header);
      if (entry.token === "" && entry.denial === undefined) await this.#check(entry);
      if (entry.denial !== undefined) denials.set(header.id, entry.denial);
      else if (entry.token === "") throw unavailable(header.id);
    }
    return denials;
  }

  /** The cluster with the job's permissions. */
  storagesOf(job: string): Storages {
    return this.#require(job).storages;
  }

  /** Keeps the job's token in this file, until the result is called. */
  publish(job: string, file: string): () => void {
    const { files, token } = this.#require(job);
    writeToken(file, token);
    files.add(file);
    return () => void files.delete(file);
  }

  #require(job: string): Entry {
    const entry = this.#entries.get(job);
    if (entry === undefined || entry.token === "") throw unavailable(job);
    return entry;
  }

  #add(header: JobHeader): Entry {
    const storages = new Storages({ urls: [this.#url], credentials: { token: () => entry.masterToken } });
    const unchecked = { token: "", masterToken: "", issuedMs: 0, denial: undefined, checking: undefined };
    const entry: Entry = { header, storages, files: new Set(), ...unchecked };
    this.#entries.set(header.id, entry);
    return entry;
  }

  /** job-grants/current */
  #check(entry: Entry): Promise<void> {
    entry.checking ??= this.#node.grant(entry.header).then((grant) => {
      entry.checking = undefined;
      if (grant === undefined) return;
      if ("denial" in grant) entry.denial = grant.denial;
      else if (Math.abs(Date.now() - entry.issuedMs) >= REPLACE_MS) {
        entry.token = grant.token;
        entry.masterToken = grant.masterToken;
        try {
          for (const file of entry.files) writeToken(file, grant.token);
          entry.issuedMs = Date.now();
        } catch {
          // The disk is full. The next check retries, and the old token is still valid.
        }
      }
    });
    return entry.checking;
  }
}

/** Atomically, because an executor may be reading it. */
function writeToken(file: string, token: string): void {
  writeFileSync(`${file}.new`, token, { mode: 0o600 });
  renameSync(`${file}.new`, file);
}

const unavailable = (job: string): AlthingError =>
  new AlthingError("UNREACHABLE", `Cannot run the job ${job} now: the node has not issued its token`);
