/**
 * The connections between nodes, with a switch that partitions this node from the others. It exists only in `althing
 * dev`, where users observe how a cluster behaves without one of its nodes.
 *
 * severable/no-connections. While the node is partitioned it has no connection, opens none, and accepts none. Its
 *     clients still reach it.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Connection, DialOptions, Listener, ListenOptions, Network } from "../../ports/network.ts";

export class PartitionableNetwork implements Network {
  readonly #network: Network;
  /** Weak, because a connection's closing is not reported here. */
  #connections: readonly WeakRef<Connection>[] = [];
  #isPartitioned = false;

  constructor(network: Network) {
    this.#network = network;
  }

  /** severable/no-connections */
  cut(isPartitioned: boolean): void {
    this.#isPartitioned = isPartitioned;
    if (!isPartitioned) return;
    for (const connection of this.#connections) connection.deref()?.close(); // does nothing if it has closed already
    this.#connections = [];
  }

  async listen(
    address: string,
    onConnection: (connection: Connection) => void,
    options?: ListenOptions,
  ): Promise<Listener> {
    return await this.#network.listen(
      address,
      (connection) => {
        if (this.#isPartitioned) connection.close();
        else onConnection(this.#track(connection));
      },
      options,
    );
  }

  async dial(address: string, options?: DialOptions): Promise<Connection> {
    if (this.#isPartitioned) throw partitionedError(address);
    const connection = await this.#network.dial(address, options);
    if (!this.#isPartitioned) return this.#track(connection);
    connection.close(); // the node was partitioned meanwhile
    throw partitionedError(address);
  }

  #track(connection: Connection): Connection {
    this.#connections = [...this.#connections.filter((one) => one.deref() !== undefined), new WeakRef(connection)];
    return connection;
  }
}

const partitionedError = (address: string): AlthingError =>
  new AlthingError("UNREACHABLE", `Cannot connect to ${address}: this node is partitioned`);
