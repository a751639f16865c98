/**
 * Maintains the change logs of the cluster on the leader of the meta group, and reports their sizes
 * (design/transactions.md#change-logs). Without it a log whose subscriber has disappeared would grow without a limit.
 */
import { ChangeLogs, type LogStatus } from "../../database/changes/change-logs.ts";
import type { RunPorts } from "../../database/transaction-runner.ts";
import type { SampledMetric } from "../../host/observers/sampled-metrics.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";

/** A log may exceed its limit by the writes of one interval. The longer one applies while there is no log. */
const INTERVAL_MS = 2_000;
const EMPTY_INTERVAL_MS = 30_000;

export class ChangeLogUpkeep {
  readonly task: BackgroundTask;
  readonly #ports: TaskPorts;
  readonly #logs: ChangeLogs;
  readonly #isResponsible: () => boolean;
  #statuses: readonly LogStatus[] = [];

  constructor(ports: TaskPorts & RunPorts, service: TransactionService, isResponsible: () => boolean) {
    this.#ports = ports;
    this.#logs = new ChangeLogs(service, ports);
    this.#isResponsible = isResponsible;
    const intervalMs = (): number => (this.#statuses.length > 0 ? INTERVAL_MS : EMPTY_INTERVAL_MS);
    this.task = new BackgroundTask(ports, { name: "change-logs", step: () => this.#step(), intervalMs });
  }

  async #step(): Promise<StepResult> {
    const before = this.#statuses;
    const onError = (error: unknown, log?: string): void => this.task.reportError(error, { log });
    this.#statuses = this.#isResponsible() ? await this.#logs.maintain(onError) : [];
    for (const { log, owner, isInvalid, bytesMax } of this.#statuses) {
      if (!isInvalid || before.some((it) => it.log === log && it.isInvalid)) continue;
      this.#ports.observer.observe({ type: "change-log-invalid", level: "warn", ...owner, bytesMax });
    }
    return "idle";
  }

  metrics(): readonly SampledMetric[] {
    this.task.wake(INTERVAL_MS); // a first log should not wait for the longer interval
    return changeLogMetrics(this.#statuses);
  }
}

/** Logs with the same owner share a sample. */
export function changeLogMetrics(statuses: readonly LogStatus[]): readonly SampledMetric[] {
  const groups = Map.groupBy(statuses, ({ owner }) => JSON.stringify(owner));
  const gauge = (name: string, help: string, valueOf: (status: LogStatus) => number): SampledMetric => ({
    ...{ name, type: "gauge", help },
    samples: [...groups.values()].map((all) => ({
      labels: { kind: all[0]?.owner.kind ?? "", subscriber: all[0]?.owner.name ?? "" },
      value: Math.max(...all.map(valueOf)),
    })),
  });
  return [
    gauge("althing_change_log_bytes", "Changes that a subscriber has not acknowledged.", ({ bytes }) => bytes),
    gauge("althing_change_log_limit_bytes", "The size at which they are discarded.", ({ bytesMax }) => bytesMax),
    gauge("althing_change_log_invalid", "1 if they have been discarded.", ({ isInvalid }) => Number(isInvalid)),
  ];
}
