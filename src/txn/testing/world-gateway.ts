/** A gateway of `txn-world.ts`: runs programs as transactions, may be suspended without noticing it, and may crash. */
import type { Timestamp } from "../../base/timestamp.ts";
import { DeadlockDetector, type DeadlockEffect, type DeadlockMessage } from "../deadlock.ts";
import { ObservedRouting } from "../gateway/observed-routing.ts";
import { Transaction, type TransactionEffect, type TransactionOptions } from "../gateway/transaction.ts";
import type { Savepoint } from "../gateway/transaction-state.ts";
import type { SendEffect } from "../retried-request.ts";
import type { TabletRequest, TransactionId } from "../tablet-protocol.ts";
import { transactionId } from "../transaction-id.ts";
import type { Ingest, Statement, StatementResult, TransactionOutcome } from "../transaction-service.ts";
import type { Ledger } from "./ledger.ts";
import { OwnWrites } from "./own-writes.ts";
import { CachedMap } from "./world-directory.ts";
import { type NetworkWorld, send } from "./world-network.ts";

/** A client's logic for one transaction. It gets the result of each step, and returns how the transaction ends. */
export type Program = Generator<Step, "commit" | "rollback", StatementResult>;
export type Step =
  | Statement
  | Ingest
  | { readonly type: "undo-writes"; readonly written: number }
  | { readonly type: "savepoint"; readonly keep: (savepoint: Savepoint) => void }
  | { readonly type: "roll-back-to"; readonly savepoint: Savepoint };

export interface RunEnd {
  /** `crashed`: the gateway died before it reported the outcome. */
  readonly outcome: TransactionOutcome | { readonly type: "crashed"; readonly mayCommit: boolean };
  readonly transaction: Transaction | undefined;
}

export interface GatewayPoint {
  readonly type: "send";
  readonly gateway: WorldGateway;
  readonly request: TabletRequest;
}

/** The part of `txn-world.ts` that the gateway uses. */
export interface GatewayWorld extends NetworkWorld {
  readonly options: { readonly hasUniqueValues?: boolean };
  readonly transactionOptions: TransactionOptions;
  readonly nowMs: number;
  readonly ledger: Ledger;
  readonly at: (point: GatewayPoint) => void;
  nextProcess(): number;
  oracle(): Timestamp;
  deliver(process: number, message: DeadlockMessage): void;
}

interface Running {
  readonly transaction: Transaction;
  readonly program: Program;
  readonly done: (end: RunEnd) => void;
  readonly writes: OwnWrites;
  /** The position of `writes` at each savepoint. */
  readonly savepoints: Map<Savepoint, number>;
  statement: Statement | Ingest | undefined;
  statements: number;
  isCommitting: boolean;
}

export class WorldGateway {
  readonly world: GatewayWorld;
  process: number;
  readonly #map: CachedMap;
  readonly #routing: ObservedRouting;
  #detector = new DeadlockDetector();
  #running = new Map<TransactionId, Running>();
  #begun = 0;
  #pausedUntilMs = 0;
  #starting = new Set<(end: RunEnd) => void>();
  #held: (() => void)[] = [];
  isDead = false;

  constructor(world: GatewayWorld) {
    this.world = world;
    this.process = world.nextProcess();
    this.#map = new CachedMap(world.directory);
    this.#routing = new ObservedRouting({ routing: this.#map });
  }

  get open(): number {
    return this.#running.size + this.#starting.size;
  }

  /** Runs a program as one transaction. */
  run(program: Program, done: (end: RunEnd) => void, options: Partial<TransactionOptions> = {}): void {
    const { world, process } = this;
    this.#starting.add(done);
    world.after(0.1 + world.prng.unit(), () => {
      if (this.process !== process) return;
      this.#starting.delete(done);
      const id = transactionId({ start: world.oracle(), process, counter: this.#begun++ % 2 ** 24 });
      const transaction = new Transaction(id, this.#routing, { ...world.transactionOptions, ...options });
      const model = { writes: new OwnWrites(world.options.hasUniqueValues === true), savepoints: new Map() };
      const running: Running = {
        transaction,
        program,
        done,
        ...model,
        statement: undefined,
        statements: 0,
        isCommitting: false,
      };
      this.#running.set(id, running);
      this.#detector.step({ type: "begun", transaction: id, locks: transaction });
      this.#advance(running, undefined);
    });
  }

  /**
   * Loses everything in memory. Clients of open transactions learn that. A new process takes its place, if `restart` is
   * true.
   */
  crash(restart = true): void {
    const running = [...this.#running.values()];
    const starting = [...this.#starting];
    this.process = this.world.nextProcess();
    this.#running = new Map();
    this.#starting = new Set();
    this.#detector = new DeadlockDetector();
    this.#held = [];
    this.#pausedUntilMs = 0;
    this.isDead = !restart;
    for (const { done, transaction, isCommitting } of running) {
      done({ outcome: { type: "crashed", mayCommit: isCommitting }, transaction });
    }
    for (const done of starting) done({ outcome: { type: "crashed", mayCommit: false }, transaction: undefined });
  }

  /** Suspends the gateway. It does not notice. */
  pause(ms: number): void {
    this.#pausedUntilMs = this.world.nowMs + ms;
    this.world.after(ms, () => {
      if (this.world.nowMs < this.#pausedUntilMs) return;
      for (const run of this.#held.splice(0)) run();
    });
  }

  tick(): void {
    const { nowMs } = this.world;
    if (nowMs < this.#pausedUntilMs) return;
    for (const running of [...this.#running.values()]) {
      this.#runEffects(running, running.transaction.step({ type: "tick", nowMs }));
    }
  }

  detect(message: DeadlockMessage): void {
    this.#whenAwake(() => this.#detected(this.#detector.step({ type: "message", message, nowMs: this.world.nowMs })));
  }

  #whenAwake(run: () => void): void {
    if (this.world.nowMs < this.#pausedUntilMs) this.#held.push(run);
    else run();
  }

  #detected(effects: readonly DeadlockEffect[]): void {
    for (const effect of effects) {
      switch (effect.type) {
        case "message":
          this.world.deliver(effect.process, effect.message);
          break;
        case "stale-lock":
        case "abort": {
          const running = this.#running.get(effect.transaction);
          if (running === undefined) break;
          const event = effect.type === "abort" ? ({ type: "deadlock", cycle: effect.cycle } as const) : effect;
          this.#runEffects(running, running.transaction.step(event));
          break;
        }
        case "overtake":
          send(this.world, this.#map, { type: "send", id: 0, key: effect.key, request: effect }, () => {});
          break;
        case "unlock": {
          const { transaction, key } = effect;
          const request = { type: "unlock", transaction, keys: [key] } as const;
          send(this.world, this.#map, { type: "send", id: 0, key, request }, () => {});
          break;
        }
      }
    }
  }

  #advance(running: Running, result: StatementResult | undefined): void {
    const { transaction, program, writes, savepoints, statement } = running;
    const { nowMs } = this.world;
    if (statement !== undefined && result !== undefined) writes.ended(statement, result);
    for (let input = result; ; input = undefined) {
      // The first call of `next` takes no value, and the result after a savepoint is not used.
      const step = program.next(input ?? { type: "written" });
      if (step.done === true) {
        running.isCommitting = step.value === "commit";
        this.#runEffects(
          running,
          transaction.step(step.value === "commit" ? { type: "commit", nowMs } : { type: "rollback" }),
        );
        return;
      }
      const { value } = step;
      if (value.type === "savepoint") {
        const savepoint = transaction.savepoint();
        savepoints.set(savepoint, writes.position);
        value.keep(savepoint);
      } else if (value.type === "roll-back-to") {
        writes.rollBackTo(savepoints.get(value.savepoint) ?? 0);
        this.#runEffects(running, transaction.rollBackTo(value.savepoint));
      } else if (value.type === "undo-writes") {
        writes.rollBackTo(value.written);
        this.#runEffects(running, transaction.undoWrites(value.written) ?? []);
      } else {
        running.statement = value;
        const id = ++running.statements;
        return this.#runEffects(running, transaction.step({ type: "statement", id, statement: value, nowMs }));
      }
    }
  }

  #runEffects(running: Running, effects: readonly TransactionEffect[]): void {
    const { world, process } = this;
    const { transaction } = running;
    let result: StatementResult | undefined;
    for (const effect of effects) {
      if (this.process !== process) return; // it has crashed in this loop
      switch (effect.type) {
        case "send":
          this.#send(running, effect);
          break;
        case "timestamp":
          world.after(0.1 + world.prng.unit(), () => {
            this.#step(process, running, () => ({ type: "timestamp", at: world.oracle(), nowMs: world.nowMs }));
          });
          break;
        case "result":
          result = effect.result;
          break;
        case "unblocked":
          this.#detector.step({ type: "unblocked", transaction: transaction.id, key: effect.key });
          break;
        case "outcome":
          world.ledger.reported(transaction.id, effect.outcome);
          running.done({ outcome: effect.outcome, transaction });
          break;
        case "transferred":
          break; // these transactions have no lease
        case "ended":
          this.#running.delete(transaction.id);
          this.#detector.step({ type: "ended", transaction: transaction.id });
          break;
      }
    }
    if (result === undefined || this.process !== process) return;
    if (result.type === "failed" && !result.isRecoverable) return;
    this.#advance(running, result);
  }

  #send(running: Running, effect: SendEffect): void {
    const { world, process } = this;
    const { request } = effect;
    if (request.type === "one-phase-commit" || request.type === "prepare" || request.type === "stage") {
      if (world.ledger.isUnknown(running.transaction.id))
        world.ledger.writes(running.transaction.id, running.transaction.written());
    }
    if (request.type === "flush" && world.ledger.isUnknown(request.transaction))
      world.ledger.writes(request.transaction, []);
    if (request.type === "seal-run") world.ledger.writes(request.transaction, [...running.writes.visible().values()]);
    world.at({ type: "send", gateway: this, request });
    if (this.process !== process) return;
    send(world, this.#map, effect, (response) => {
      this.#routing.observe(effect, response);
      this.#step(process, running, () => ({ type: "response", id: effect.id, response, nowMs: world.nowMs }));
    });
  }

  #step(process: number, running: Running, event: () => Parameters<Transaction["step"]>[0]): void {
    this.#whenAwake(() => {
      if (this.process === process) this.#runEffects(running, running.transaction.step(event()));
    });
  }
}
