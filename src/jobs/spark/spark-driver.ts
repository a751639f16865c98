/**
 * The PySpark program that `spark-submit` runs. It is a string, so that the bundled command contains it.
 *
 * A map task runs `spark-task.ts`, and passes its sorted runs to Spark's shuffle as opaque chunks. A reduce task writes
 * the chunks of its partition to files again, and runs `spark-task.ts` on them. Python never parses a record.
 *
 * spark/same-map-attempt. All reduces of a result have read the same attempt of each map. Spark re-executes a map whose
 *     output is lost, but retains the reduces that have finished. If their inputs differ, all reduces run again.
 * spark/ends-with-command. When the command's socket closes, the driver cancels its tasks and stops the application.
 */

/** Encloses the reason for a failed attempt, because Spark adds stack traces to it. */
export const REASON_PATTERN: RegExp = /RuntimeError: althing<<(.*?)>>althing/s;

export const driverProgram: string = String.raw`
import contextlib, hashlib, json, os, queue, re, shutil, socket, subprocess, sys, tempfile, threading, time, zipfile
from pyspark import AccumulatorParam, SparkContext, SparkFiles, TaskContext

ARCHIVE = "althing-job"
CHUNK_BYTES = 128 * 1024
NODE_MIN = (22, 18)
PROBES_MAX = 64
POLL_SECONDS = 0.2
CANCEL_SECONDS = 5


class Concatenation(AccumulatorParam):
    def zero(self, value):
        return []

    def addInPlace(self, first, second):
        first.extend(second)
        return first


def node_problem(node):
    try:
        version = subprocess.run([node, "--version"], capture_output=True, text=True).stdout.strip()
    except OSError as error:
        return "cannot start %s (%s)" % (node, error.strerror)
    numbers = tuple(int(number) for number in re.findall(r"\d+", version)[:2])
    return None if numbers >= NODE_MIN else "has %s in version %s" % (node, version or "unknown")


def missing_response(node, detail):
    problem, host = node_problem(node), socket.gethostname()
    if problem is None:
        reason = "Cannot finish a task: its process on %s has ended: %s" % (host, detail)
    else:
        reason = (
            "Cannot run the job on Spark: the executor on %s %s; there is no output. Install Node.js %d.%d or later"
            " on every executor, or name it with --spark-conf spark.althing.node=PATH" % ((host, problem) + NODE_MIN)
        )
    return {"report": {"type": "failed", "reason": reason, "isFinal": problem is not None}, "lines": []}


@contextlib.contextmanager
def task_directory():
    parent = os.environ.get("SPARK_LOCAL_DIRS", "").split(",")[0] or None
    directory = os.path.abspath(tempfile.mkdtemp(prefix="althing-", dir=parent))
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def run_node(setup, work, directory, runs):
    """Returns the report, or None after an error that a retry would repeat: the driver then cancels the stage."""
    archive = os.path.realpath(SparkFiles.get(ARCHIVE))
    attempt = TaskContext.get().taskAttemptId()
    request = dict(job=setup["job"], work=work, attempt=attempt, archive=archive, directory=directory, runs=runs)
    command = [setup["node"], os.path.join(archive, setup["entry"])]
    env = dict(os.environ, NODE_COMPILE_CACHE=os.path.join(archive, "compile-cache"))
    line, pipe = b"", subprocess.PIPE
    with tempfile.TemporaryFile(dir=directory) as errors:
        # The task runs until its stdin closes, which also happens if Spark kills this process.
        with contextlib.suppress(OSError):
            with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors, env=env) as node:
                node.stdin.write(json.dumps(request).encode() + b"\n")
                node.stdin.flush()
                line = node.stdout.readline()
        errors.seek(0)
        detail = errors.read(2000).decode(errors="replace").strip()
    response = json.loads(line) if line.endswith(b"\n") else missing_response(setup["node"], detail or "it was killed")
    report = response["report"]
    if report["type"] == "failed" and not report["isFinal"]:
        raise RuntimeError("althing<<%s>>althing" % report["reason"])
    setup["events"].add([dict(response, report=without_runs(report))])
    return report if report["type"] == "done" else None


def without_runs(report):
    return dict(report, output=dict(report["output"], runs=[])) if report["type"] == "done" else report


def output_task(setup, work):
    with task_directory() as directory:
        return run_node(setup, work, directory, [])


def map_task(setup, index, work, count):
    """Yields (partition, (map, run, offset, bytes)), and for each partition a header (map, None, None, header)."""
    with task_directory() as directory:
        report = run_node(setup, work, directory, [])
        if report is None:
            return
        headers = [{"attempt": report["attempt"], "runs": []} for _ in range(count)]
        headers[0]["report"] = without_runs(report)
        for number, run in enumerate(report["output"]["runs"]):
            with open(run["file"], "rb") as file:
                for part in run["parts"]:
                    partition, size = part["partition"], part["byteCount"]
                    headers[partition]["runs"].append((number, run["name"], dict(part, offset=0)))
                    file.seek(part["offset"])
                    for offset in range(0, size, CHUNK_BYTES):
                        yield partition, (index, number, offset, file.read(min(CHUNK_BYTES, size - offset)))
        for partition, header in enumerate(headers):
            yield partition, (index, None, None, header)


def reduce_task(setup, work, chunks, map_count):
    with task_directory() as directory:
        path = lambda index, number: os.path.join(directory, "shuffled-%d-%d" % (index, number))
        found = {}
        for _, (index, number, offset, data) in chunks:
            if number is None:
                found[index] = data
                continue
            with open(os.open(path(index, number), os.O_WRONLY | os.O_CREAT), "wb") as file:
                file.seek(offset)
                file.write(data)
        if len(found) < map_count:
            return None  # a map has failed
        headers = [found[index] for index in range(map_count)]
        runs = [
            {"file": path(index, number), "name": name, "parts": [part]}
            for index, header in enumerate(headers)
            for number, name, part in header["runs"]
        ]
        report = run_node(setup, work, directory, runs)
        attempts = hashlib.sha256(" ".join(header["attempt"] for header in headers).encode()).hexdigest()
        maps = [header["report"] for header in headers if "report" in header]
        return report and {"report": report, "attempts": attempts, "maps": maps}


def run_stage(context, setup, name, maps, reduces, attempts_max):
    context.setJobDescription(name)
    tasks = context.parallelize(list(enumerate(maps)), len(maps))
    if not reduces:
        return tasks.map(lambda task: output_task(setup, task[1])).collect()
    count, map_count = len(reduces), len(maps)
    shuffled = tasks.flatMap(lambda task: map_task(setup, task[0], task[1], count)).partitionBy(count, int)
    reduced = shuffled.mapPartitionsWithIndex(lambda i, chunks: [reduce_task(setup, reduces[i], chunks, map_count)])
    for _ in range(attempts_max):
        results = reduced.collect()
        if None in results:
            return [None]
        if len({result["attempts"] for result in results}) == 1:  # spark/same-map-attempt
            return results[0]["maps"] + [result["report"] for result in results]
    raise RuntimeError("althing<<Cannot finish %s: Spark lost map output %d times>>althing" % (name, attempts_max))


class Driver:
    def __init__(self, directory):
        self.directory = directory
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(os.path.join(directory, "socket"))
        self.inbox = queue.Queue()
        threading.Thread(target=self.receive, daemon=True).start()

    def receive(self):
        with contextlib.suppress(OSError, ValueError):
            for line in self.socket.makefile("rb"):
                self.inbox.put(json.loads(line))
        self.inbox.put({"type": "closed"})

    def send(self, **report):
        with contextlib.suppress(OSError):  # the inbox reports a closed socket
            self.socket.sendall(json.dumps(report).encode() + b"\n")

    def run(self):
        start = self.inbox.get()
        if start["type"] == "closed":
            return
        path = os.path.join(self.directory, ARCHIVE + ".zip")
        with zipfile.ZipFile(path, "w", strict_timestamps=False) as archive:
            for name, file in start["files"].items():
                archive.write(file, name)
        context = SparkContext()
        try:
            context.addArchive("%s#%s" % (path, ARCHIVE))
            node = context.getConf().get("spark.althing.node", start["node"] if context._jsc.isLocal() else "node")
            events = context.accumulator([], Concatenation())
            setup = dict(job=start["job"], entry=start["entry"], node=node, events=events)
            self.send(type="started", application=context.applicationId, url=context.uiWebUrl)
            self.serve(context, setup, start["maxAttempts"])
        finally:  # spark/ends-with-command
            context.cancelAllJobs()
            deadline = time.monotonic() + CANCEL_SECONDS
            while time.monotonic() < deadline and self.has_tasks(context):
                time.sleep(POLL_SECONDS)
            context.stop()

    def has_tasks(self, context):
        return any(info.numRunningTasks() > 0 for info in context._jsc.statusTracker().getExecutorInfos())

    def serve(self, context, setup, attempts_max):
        def work(*stage):
            try:
                self.inbox.put({"type": "done", "reports": run_stage(context, setup, *stage, attempts_max)})
            except Exception as error:
                self.inbox.put({"type": "failed", "reason": str(error)})

        events, tracker, failures = setup["events"].value, context.statusTracker(), {}
        while True:
            try:
                message = self.inbox.get(timeout=POLL_SECONDS)
            except queue.Empty:
                message = {"type": "poll"}
            while events:
                self.send(type="attempt", response=events.pop(0))
            if message["type"] == "closed":
                return
            if message["type"] == "probe":
                probes = [message["work"]] * min(PROBES_MAX, context.defaultParallelism)
                threading.Thread(target=work, args=("check the executors", probes, []), daemon=True).start()
            elif message["type"] == "stage":
                stage = (message["name"], message["maps"], message["reduces"])
                threading.Thread(target=work, args=stage, daemon=True).start()
            elif message["type"] == "poll":
                for info in filter(None, map(tracker.getStageInfo, tracker.getActiveStageIds())):
                    if info.numFailedTasks > failures.get(info.stageId, 0):
                        self.send(type="retries", count=info.numFailedTasks - failures.get(info.stageId, 0))
                    failures[info.stageId] = info.numFailedTasks
            elif None in message.get("reports", []):
                self.send(type="failed", reason="a task has no result")
            else:
                self.send(**message)


Driver(sys.argv[1]).run()
`;
