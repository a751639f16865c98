/** Where `althing kv watch` resumes. With a cluster: `test/e2e/cli/cli-cluster.test.ts`. */
import { expect, onTestFinished, test } from "vitest";
import { EtcdError } from "../../coordination/etcd-error.ts";
import * as m from "../../coordination/messages.ts";
import { memoryEtcd } from "../../protocols/testing/memory-etcd.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { runInProcess } from "../testing/run-in-process.ts";

const at = (revision: number, fields: Partial<m.WatchResponse> = {}): m.WatchResponse =>
  m.WatchResponse.make({ header: m.ResponseHeader.make({ revision }), ...fields });
const kv = m.KeyValue.make({ key: Buffer.from("a"), modRevision: 60 });

test("cli-watch/exactly-once: a watch without events resumes after its last progress notification", async () => {
  const starts: number[] = [];
  const coordination = memoryEtcd();
  const open: typeof coordination.watches.open = ({ onResponse, onFailure }) => ({
    ...coordination.watches.open({ onResponse, onFailure }),
    request: ({ requestUnion }) => {
      if (requestUnion?.type !== "createRequest") return;
      const isFirst = starts.push(requestUnion.value.startRevision) === 1;
      onResponse(at(isFirst ? 5 : 60, { created: true }));
      if (!isFirst) return onResponse(at(60, { events: [m.Event.make({ kv })] }));
      if (requestUnion.value.progressNotify) onResponse(at(50));
      onFailure(new EtcdError("NO_LEADER"));
    },
  });
  const server = await openTestServer({ coordination: { ...coordination, watches: { open } } });
  onTestFinished(() => server.close());
  const { code } = await runInProcess(["kv", "watch", "a", "--limit", "1", "--endpoints", server.address]);
  expect({ code, starts }).toEqual({ code: 0, starts: [0, 51] });
});

test("an idle watch requests progress repeatedly, because history may be compacted between notifications", async () => {
  const starts: number[] = [];
  let progressCount = 0;
  const coordination = memoryEtcd();
  const open: typeof coordination.watches.open = ({ onResponse, onFailure }) => ({
    ...coordination.watches.open({ onResponse, onFailure }),
    request: ({ requestUnion }) => {
      if (requestUnion?.type === "progressRequest") {
        onResponse(at(40 + ++progressCount, { watchId: -1 }));
        if (progressCount === 2) onFailure(new EtcdError("NO_LEADER"));
      } else if (requestUnion?.type === "createRequest") {
        const isFirst = starts.push(requestUnion.value.startRevision) === 1;
        onResponse(at(isFirst ? 5 : 60, { created: true }));
        if (!isFirst) onResponse(at(60, { events: [m.Event.make({ kv })] }));
      }
    },
  });
  const server = await openTestServer({ coordination: { ...coordination, watches: { open } } });
  onTestFinished(() => server.close());
  const { code } = await runInProcess(["kv", "watch", "a", "--limit", "1", "--endpoints", server.address]);
  expect({ code, starts }).toEqual({ code: 0, starts: [0, 43] });
});
