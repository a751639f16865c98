/** The public port on loopback, with only the protocols whose services a test provides. Guests may do everything. */

import { memoryAccess } from "../../access/testing/memory-access.ts";
import { Ledger } from "../../base/ledger.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import { defaultLimits } from "../../config/limits.ts";
import { ETCD_VERSION } from "../../coordination/coordination.ts";
import { NodeClock } from "../../host/node-clock.ts";
import type { Subscriptions } from "../../node/events/subscriptions.ts";
import { noopObserver } from "../../ports/observer.ts";
import { FileGuard } from "../../protocols/api/file-guard.ts";
import type { Port, Protocol } from "../protocol-router.ts";
import { openProtocolServer, type ProtocolServer } from "../protocol-server.ts";
import type { ProtocolServerOptions } from "../protocol-server-options.ts";
import type { DataServices } from "../data-services.ts";
import {
  acceptorProtocols,
  apiParts,
  fileContents,
  jsonApi,
  keyspaceHandlers,
  objectHandlers,
  s3,
  shuffleCopy,
} from "../protocols.ts";

export type TestServerOptions = Partial<ProtocolServerOptions & Pick<DataServices, "keyspace" | "objects" | "runs">> & {
  readonly subscriptions?: Subscriptions;
  readonly s3Settings?: ClusterSettings;
};

function partialApi(port: Port, keyspace: DataServices["keyspace"], objects?: DataServices["objects"]): Protocol {
  const parts = apiParts(port, keyspace);
  const guard = objects && new FileGuard(parts.http, objects);
  return jsonApi(port, parts, { ...keyspaceHandlers(port, parts, { guard }), ...(guard && objectHandlers(guard)) });
}

export function openTestServer(
  options: TestServerOptions & Pick<ProtocolServerOptions, "coordination">,
): Promise<ProtocolServer> {
  const { keyspace, objects, runs, subscriptions } = options;
  const protocolsOf = (port: Port): readonly Protocol[] => {
    return [
      ...acceptorProtocols(port),
      keyspace && partialApi(port, keyspace, objects),
      objects && fileContents(port, { objects }),
      keyspace && runs && shuffleCopy(port, { runs, keyspace }),
      objects && s3(port, { objects, settings: options.s3Settings, events: subscriptions && { subscriptions } }),
    ].filter((protocol) => protocol !== undefined);
  };
  const defaults = {
    authenticator: options.authenticator ?? memoryAccess().authenticator,
    address: "127.0.0.1:0",
    limits: defaultLimits,
    ledger: new Ledger(new NodeClock()),
    observer: noopObserver,
    metrics: () => Promise.resolve({ contentType: "text/plain", text: "" }),
    health: { livez: () => [], readyz: () => [] },
    version: {
      etcdServer: ETCD_VERSION,
      etcdCluster: "3.4.0",
      althing: { build: { version: "0", commit: "5d1c0a7e", clusterVersions: { min: 1, max: 2 } }, known: 1 },
    },
    servesSql: false,
  };
  return openProtocolServer({ ...defaults, ...options }, () => Promise.resolve(protocolsOf));
}
