/** The entry module of the tablets' reader thread. */
import { serveReader } from "../host/lmdb/lmdb-reader-thread.ts";
import { openRowProgram } from "../sql/query/programs/row-program.ts";
import { rowProgramWorks } from "../txn/tablet/row-programs.ts";

await serveReader(rowProgramWorks(openRowProgram));
