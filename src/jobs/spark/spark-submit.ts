/**
 * The `spark-submit` process of a job, and the socket to its driver.
 *
 * spark/no-credentials-in-conf. Credentials are not in Spark's arguments, configuration or environment, which its UI
 *     and logs show. They reach the driver through a private socket, and the executors inside the serialized task.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { AlthingError } from "../../base/errors.ts";
import { withPipes } from "../../host/child-pipes.ts";
import { driverProgram, REASON_PATTERN } from "./spark-driver.ts";
import type { DriverCommand, DriverReport } from "./spark-messages.ts";

export interface SparkSubmitOptions {
  readonly name: string;
  readonly master: string;
  readonly conf: Readonly<Record<string, string>>;
  readonly maxAttempts: number;
  /** Only this user may have access to it. */
  readonly directory: string;
  readonly signal: AbortSignal | undefined;
  readonly onWarning: (text: string) => void;
}

/** Spark copies the AWS variables into its Hadoop configuration. */
const SECRET_VARIABLE = /^(?:ALTHING_|AWS_(?:ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN)$|PGPASSWORD$)/;
const LOG_LINES_MAX = 5;
/** How long Spark may take to stop its executors. */
const STOP_MS = 20_000;

export const cancelled = (): AlthingError =>
  new AlthingError("ABORTED", "Cannot finish the job: it was cancelled; there is no output");

export class SparkSubmit {
  readonly #options: SparkSubmitOptions;
  readonly #server = createServer();
  readonly #failure = Promise.withResolvers<never>();
  readonly #connected = Promise.withResolvers<Socket>();
  /** The last lines of Spark's log that may explain a failure. */
  readonly #log: string[] = [];
  #process: { readonly child: ChildProcess; readonly exited: Promise<void> } | undefined;
  #socket: Socket | undefined;
  #onReport: (report: DriverReport) => void = () => undefined;
  #isStarted = false;
  #hasWarned = false;

  constructor(options: SparkSubmitOptions) {
    this.#options = options;
    this.#failure.promise.catch(() => undefined); // the next call fails with it
  }

  async start(): Promise<void> {
    const { directory } = this.#options;
    const script = join(directory, "althing_job.py");
    await writeFile(script, driverProgram);
    this.#server.once("connection", (socket) => {
      this.#socket = socket;
      createInterface({ input: socket })
        .on("line", (line) => this.#receive(line))
        .on("error", () => undefined); // the exit of the process is reported
      this.#connected.resolve(socket);
    });
    await once(this.#server.listen(join(directory, "socket")), "listening");
    const home = process.env["SPARK_HOME"] ?? "";
    const command = home === "" ? "spark-submit" : join(home, "bin", "spark-submit");
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !SECRET_VARIABLE.test(name)));
    // Its own process group, so that Ctrl-C does not end it before it has cancelled its tasks.
    const child = withPipes(spawn(command, [...this.#arguments(), script, directory], { env, detached: true }));
    child.stdin.end();
    for (const input of [child.stdout, child.stderr]) createInterface({ input }).on("line", (line) => this.#note(line));
    child.once("error", (cause) => {
      const next = "install Spark with Java and Python, and put spark-submit in PATH or set SPARK_HOME";
      const message = `Cannot run the job on Spark: ${command} cannot be started; no task has run; ${next}`;
      this.#failure.reject(new AlthingError("CONFIG_INVALID", message, { cause }));
    });
    const exited = new Promise<void>((resolve) => child.once("exit", () => resolve()).once("error", () => resolve()));
    child.once("close", (code, signal) => this.#failure.reject(this.#error(`spark-submit exited (${signal ?? code})`)));
    this.#process = { child, exited };
  }

  /** Resolves with the first result of `onReport` that is defined. Fails with JOB_FAILED, CONFIG_INVALID or ABORTED. */
  async call<T>(command: DriverCommand, onReport: (report: DriverReport) => T | undefined): Promise<T> {
    const { signal } = this.#options;
    const result = Promise.withResolvers<T>();
    const abort = (): void => this.#failure.reject(cancelled());
    signal?.addEventListener("abort", abort, { once: true });
    if (signal?.aborted === true) abort();
    this.#onReport = (report) => {
      const value = onReport(report);
      if (value !== undefined) result.resolve(value);
    };
    void this.#connected.promise.then((socket) => socket.write(`${JSON.stringify(command)}\n`));
    try {
      return await Promise.race([this.#failure.promise, result.promise]);
    } finally {
      signal?.removeEventListener("abort", abort);
      this.#onReport = () => undefined;
    }
  }

  /** spark/ends-with-command. Resolves when Spark has stopped. */
  async close(): Promise<void> {
    this.#server.close();
    this.#socket?.end();
    if (this.#process === undefined) return;
    const { child, exited } = this.#process;
    const kill = (signal: NodeJS.Signals): void => {
      try {
        if (child.pid !== undefined) process.kill(-child.pid, signal);
      } catch {
        // The group has exited.
      }
    };
    if (!this.#isStarted) kill("SIGTERM"); // the driver may wait minutes for its master
    const timer = setTimeout(() => kill("SIGKILL"), STOP_MS);
    await exited;
    clearTimeout(timer);
    kill("SIGKILL");
    for (const stream of [this.#socket, child.stdout, child.stderr]) stream?.destroy();
  }

  #arguments(): readonly string[] {
    const { name, master, conf, maxAttempts } = this.#options;
    const settings = { "spark.task.maxFailures": maxAttempts, "spark.ui.showConsoleProgress": false, ...conf };
    // A local master ignores that setting, and takes the number of attempts from its URL.
    const threads = master === "local" ? "1" : /^local\[(\d+|\*)\]$/.exec(master)?.[1];
    const url = threads === undefined ? master : `local[${threads},${settings["spark.task.maxFailures"]}]`;
    return [
      ...["--master", url, "--deploy-mode", "client", "--name", conf["spark.app.name"] ?? `althing: ${name}`],
      ...Object.entries(settings).flatMap(([key, value]) => ["--conf", `${key}=${value}`]),
    ];
  }

  #receive(line: string): void {
    let report: DriverReport;
    try {
      report = JSON.parse(line) as DriverReport; // from our driver
    } catch {
      return; // it was killed within a line, and its exit is reported
    }
    this.#isStarted ||= report.type === "started";
    this.#onReport(report);
    if (report.type === "attempt" && report.response.report.type === "failed")
      this.#failure.reject(new AlthingError("JOB_FAILED", report.response.report.reason));
    if (report.type !== "failed") return;
    const own = REASON_PATTERN.exec(report.reason)?.[1];
    const [first = "", second = ""] = report.reason.split("\n");
    this.#failure.reject(
      own === undefined
        ? this.#error(second.startsWith(": ") ? second.slice(2) : first) // Py4J puts Java's message on the second line
        : new AlthingError("JOB_FAILED", `${own} (Spark's last attempt of the task)`),
    );
  }

  #note(line: string): void {
    if (line.includes("has not accepted any resources") && !this.#hasWarned) {
      this.#hasWarned = true;
      this.#options.onWarning("waiting for Spark: no worker has the cores and memory for an executor");
    }
    if (/^\s|^$|^(?:\S+ \S+ )?(?:INFO|WARN|WARNING)\b|^Using /.test(line)) return;
    if (this.#log.push(line.slice(0, 300)) > LOG_LINES_MAX) this.#log.shift();
  }

  #error(reason: string): AlthingError {
    const log = this.#log.length === 0 ? "" : `. Spark's log ends with:\n${this.#log.join("\n")}`;
    return new AlthingError("JOB_FAILED", `Cannot run the job on Spark: ${reason}; there is no output${log}`);
  }
}
