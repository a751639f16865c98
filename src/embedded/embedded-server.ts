/** The server of an embedded node, with the worker for jobs if the node has job slots. */
import { confinementProbe, openJobHost } from "../server/job-hosting.ts";
import { openServer, type Server, type ServerOptions } from "../server/server.ts";

export interface EmbeddedServer {
  readonly server: Server;
  /** The worker hands over its jobs before the server closes. */
  readonly close: () => Promise<void>;
}

/** Fails as `openServer` does. */
export async function openEmbeddedServer(given: ServerOptions): Promise<EmbeddedServer> {
  const options = (given.jobSlots ?? 0) === 0 ? given : { ...given, jobConfinement: confinementProbe() };
  const server = await openServer(options);
  const jobs = await openJobHost(server, options).catch(async (error: unknown) => {
    await server.close();
    throw error;
  });
  const close = async (): Promise<void> => {
    await jobs?.close();
    await server.close();
  };
  return { server, close };
}
