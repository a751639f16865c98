/** The module that reader threads start with. It imports little, because each thread loads it anew. */
import { storeWorks } from "../coordination/reader/reader-works.ts";
import { serveReader } from "../host/lmdb/lmdb-reader-thread.ts";
import { rangeJsonWork } from "../protocols/etcd/json-answer.ts";

await serveReader({ ...storeWorks, "range-json": rangeJsonWork });
