/** The server of an embedded node, with the worker for jobs if it has job slots, and the port for attachments. */
import { confinementProbe, openJobHost } from "../server/job-hosting.ts";
import { openServer, type Server, type ServerOptions } from "../server/server.ts";
import type { AttachServer } from "./attach-server.ts";
import { diskFrom, type NodeImage } from "./image/image-format.ts";
import type { Ticket } from "../client/owner-file.ts";

export interface EmbeddedOptions extends ServerOptions {
  /** For a node without a directory. */
  readonly from?: NodeImage | undefined;
}

export interface EmbeddedServer {
  readonly server: Server;
  /** As `EmbeddedNode.image`. */
  readonly image: () => Promise<Uint8Array>;
  /** Undefined: the node has no directory, or opens no port. */
  readonly ticket: Ticket | undefined;
  /** The worker hands over its jobs before the server closes. */
  readonly close: () => Promise<void>;
}

/** Fails as `openServer` does. */
export async function openEmbeddedServer(given: EmbeddedOptions): Promise<EmbeddedServer> {
  const options = (given.jobSlots ?? 0) === 0 ? given : { ...given, jobConfinement: confinementProbe() };
  const memoryDisk = given.dir === undefined ? diskFrom(given.from) : undefined;
  const server = await openServer({ ...options, memoryDisk });
  const jobs = await openJobHost(server, options).catch(async (error: unknown) => {
    await server.close();
    throw error;
  });
  let attachments: AttachServer | undefined;
  const close = async (): Promise<void> => {
    await attachments?.close();
    await jobs?.close();
    await server.close();
  };
  try {
    const { dir, listen } = options;
    if (dir !== undefined && listen !== false)
      attachments = await (await import("./attach-server.ts")).openAttachServer(server, dir, options);
  } catch (error) {
    await close();
    throw error;
  }
  const image = async (): Promise<Uint8Array> =>
    await (await import("./image/take-image.ts")).takeImage(server.node, memoryDisk, given.version);
  return { server, image, ticket: attachments?.ticket, close };
}
