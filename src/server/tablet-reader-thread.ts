/** The entry module of the tablets' reader thread. */
import { serveReader } from "../host/lmdb/lmdb-reader-thread.ts";
import { versionExportWorks } from "../keyspace/version-export.ts";
import { openRowProgram } from "../sql/query/programs/row-program.ts";
import { rowProgramWorks } from "../txn/tablet/row-programs.ts";

/** A forced collection discards the optimized code of scans, and compiling it again costs more than most queries. */
const COLLECT_AFTER_IDLE_MS = 30_000;

await serveReader({ ...rowProgramWorks(openRowProgram), ...versionExportWorks }, COLLECT_AFTER_IDLE_MS);
