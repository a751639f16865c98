/**
 * A bank over several tablets, during any faults. Tellers move money between accounts, and auditors read all accounts
 * immediately. Every audit must find the same sum. In the end each acknowledged transfer must have a receipt, no
 * rejected one may have one, and no transaction may be undecided. A transfer is one transaction: it checks that both
 * accounts have not changed since it read them, and writes both accounts and the receipt.
 */

import { Prng } from "../../../src/base/prng.ts";
import { authorizationFor } from "./admin-token.ts";
import { sleep, until } from "./until.ts";

export interface BankOptions {
  /** `host:port` of each node's public port. */
  readonly endpoints: readonly string[];
  readonly seed: number;
  readonly accounts?: number;
  readonly tellers?: number;
}

export interface BankCounts {
  readonly transfers: number;
  readonly refused: number;
  readonly unknown: number;
  readonly audits: number;
}

type Answer =
  | { readonly type: "done"; readonly results: readonly Result[] }
  | { readonly type: "refused"; readonly code: string }
  /** The transaction may have taken effect. */
  | { readonly type: "unknown" };

interface Result {
  readonly value?: { readonly text: string } | null;
  readonly rows?: readonly {
    readonly key: { readonly tuple: readonly unknown[] };
    readonly value: { readonly text: string };
  }[];
}

const OPENING = 100;
const CALL_MS = 3_000;
const TIDY_LIMIT_MS = 30_000;
const account = (i: number): object => ({ tuple: [`bank${i % TABLETS}`, i] });
const TABLETS = 4;

export class Bank {
  readonly #endpoints: readonly string[];
  readonly #accounts: number;
  readonly #prng: Prng;
  readonly #running: Promise<void>[] = [];
  readonly #acknowledged = new Set<string>();
  readonly #refused = new Set<string>();
  readonly #counts = { transfers: 0, refused: 0, unknown: 0, audits: 0 };
  #breach: string | undefined;
  #isStopping = false;

  private constructor({ endpoints, accounts = 24, seed }: BankOptions) {
    this.#endpoints = endpoints;
    this.#accounts = accounts;
    this.#prng = new Prng(seed);
  }

  /** Creates the accounts, splits the keyspace between them, and starts the tellers. */
  static async open(options: BankOptions): Promise<Bank> {
    const bank = new Bank(options);
    const all = Array.from({ length: bank.#accounts }, (_, i) => i);
    const statements = all.map((i) => ({ type: "put", key: account(i), value: { json: OPENING } }));
    await until("the accounts are open", TIDY_LIMIT_MS, async () => {
      const answer = await bank.#call(0, "transactions/run", { statements });
      return answer.type === "done" ? true : undefined;
    });
    for (let tablet = 1; tablet < TABLETS; tablet++) await bank.#cut(tablet);
    for (let teller = 0; teller < (options.tellers ?? 4); teller++) bank.#running.push(bank.#serve(teller));
    bank.#running.push(bank.#audit());
    return bank;
  }

  get counts(): BankCounts {
    return { ...this.#counts };
  }

  /** Call this when all nodes run. Fails if a rule is violated. */
  async mustHold(): Promise<void> {
    if (this.#breach !== undefined) throw new Error(this.#breach);
    const known = [...this.#acknowledged];
    const refused = [...this.#refused];
    const receipts = await until("the receipts", TIDY_LIMIT_MS, () => this.#receipts());
    const lost = known.find((receipt) => !receipts.has(receipt));
    if (lost !== undefined) throw new Error(`A transfer was acknowledged and has left no receipt: ${lost}`);
    const ghost = refused.find((receipt) => receipts.has(receipt));
    if (ghost !== undefined) throw new Error(`A transfer was rejected, but its receipt exists: ${ghost}`);
  }

  /** Stops the tellers, whatever the state of the cluster. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#running);
  }

  /** Stops the tellers. After that no transaction may be undecided. */
  async close(): Promise<void> {
    await this.stop();
    await until("no transaction is left undecided", TIDY_LIMIT_MS, async () => {
      const left = await this.#get("transactions");
      return left?.transactions?.length === 0 ? true : undefined;
    });
    await this.mustHold();
  }

  async #serve(teller: number): Promise<void> {
    const prng = this.#prng.fork();
    let at = teller;
    for (let serial = 0; !this.#isStopping; serial++) {
      const [from, to] = [prng.below(this.#accounts), prng.below(this.#accounts)];
      if (from === to) continue;
      const receipt = `${teller}.${serial}`;
      const answer = await this.#transfer(at, { from, to, amount: prng.between(1, 10), receipt });
      if (answer === "done") {
        this.#acknowledged.add(receipt);
        this.#counts.transfers++;
      } else if (answer === "refused") {
        this.#refused.add(receipt);
        this.#counts.refused++;
      } else this.#counts.unknown++;
      if (answer !== "done") at++; // tries the next node
      await sleep(10);
    }
  }

  async #transfer(
    at: number,
    {
      from,
      to,
      amount,
      receipt,
    }: { readonly from: number; readonly to: number; readonly amount: number; readonly receipt: string },
  ): Promise<Answer["type"]> {
    const keys = [account(from), account(to)];
    const seen = await this.#call(at, "transactions/run", { statements: keys.map((key) => ({ type: "get", key })) });
    if (seen.type !== "done") return "refused"; // nothing was written
    const [before, after] = seen.results.map(({ value }) => Number(value?.text));
    if (before === undefined || after === undefined || before < amount) return "refused";
    const answer = await this.#call(at, "transactions/run", {
      statements: [
        { type: "check", key: keys[0], value: { json: before } },
        { type: "check", key: keys[1], value: { json: after } },
        { type: "put", key: keys[0], value: { json: before - amount } },
        { type: "put", key: keys[1], value: { json: after + amount } },
        { type: "insert", key: { tuple: ["receipt", receipt] }, value: { json: amount } },
      ],
    });
    return answer.type;
  }

  async #audit(): Promise<void> {
    for (let at = 0; !this.#isStopping; at++) {
      await sleep(50);
      const statements = Array.from({ length: TABLETS }, (_, i) => ({ type: "scan", prefix: { tuple: [`bank${i}`] } }));
      const answer = await this.#call(at, "transactions/run", { isolation: "repeatable-read", statements });
      if (answer.type !== "done") continue;
      const values = answer.results.flatMap(({ rows = [] }) => rows.map(({ value }) => Number(value.text)));
      const sum = values.reduce((total, value) => total + value, 0);
      this.#counts.audits++;
      if (values.length === this.#accounts && sum === OPENING * this.#accounts) continue;
      this.#breach ??= `An audit found ${sum} in ${values.length} accounts, not ${OPENING * this.#accounts} in ${this.#accounts}`;
    }
  }

  async #receipts(): Promise<ReadonlySet<string> | undefined> {
    const found = new Set<string>();
    let after: object | undefined;
    for (;;) {
      const scan = {
        type: "scan",
        prefix: { tuple: ["receipt"] },
        limit: 1_000,
        ...(after === undefined ? {} : { after }),
      };
      const answer = await this.#call(found.size, "transactions/run", { statements: [scan] });
      if (answer.type !== "done") return undefined;
      const rows = answer.results[0]?.rows ?? [];
      for (const { key } of rows) found.add(String(key.tuple[1]));
      if (rows.length < 1_000) return found;
      after = rows.at(-1)?.key;
    }
  }

  async #cut(tablet: number): Promise<void> {
    await until(`tablet ${tablet} is cut off`, TIDY_LIMIT_MS, async () => {
      const listed = await this.#get("tablets");
      if (listed?.tablets === undefined) return undefined;
      if (listed.tablets.length > tablet) return true;
      const last = listed.tablets.at(-1)?.tablet;
      await this.#call(0, `tablets/${last}/split`, { at: { tuple: [`bank${tablet}`] } });
      return undefined;
    });
  }

  async #get(
    path: string,
  ): Promise<
    | { readonly transactions?: readonly unknown[]; readonly tablets?: readonly { readonly tablet: number }[] }
    | undefined
  > {
    for (const endpoint of this.#endpoints) {
      try {
        const signal = AbortSignal.timeout(CALL_MS);
        const response = await fetch(`http://${endpoint}/_althing/v1/${path}`, {
          signal,
          headers: authorizationFor(endpoint),
        });
        if (response.ok) return (await response.json()) as object; // of the documented shape
      } catch {
        continue; // the next node
      }
    }
    return undefined;
  }

  async #call(at: number, path: string, body: object): Promise<Answer> {
    const endpoint = this.#endpoints[at % this.#endpoints.length] ?? "";
    let response: Response;
    let parsed: { readonly results?: readonly Result[]; readonly error?: { readonly code: string } };
    try {
      response = await fetch(`http://${endpoint}/_althing/v1/${path}`, {
        method: "POST",
        headers: authorizationFor(endpoint),
        body: JSON.stringify(body),
        signal: AbortSignal.timeout(CALL_MS),
      });
      parsed = (await response.json()) as typeof parsed; // of the documented shape
    } catch {
      return { type: "unknown" }; // no response, or an incomplete one
    }
    if (response.ok) return { type: "done", results: parsed.results ?? [] };
    return response.status === 520 ? { type: "unknown" } : { type: "refused", code: parsed.error?.code ?? "" };
  }
}
