/**
 * Liveness of processes on this machine. The exit of a local process is detectable immediately, that of a remote one
 * only by a timeout.
 */
export interface Processes {
  /** Identifies this process to others on the same machine. undefined: they could not detect its exit. */
  readonly own: string | undefined;
  /**
   * True if the named process has definitely exited, for whatever reason. False if it is alive, or if that cannot be
   * determined here.
   */
  hasEnded(name: string): boolean;
}
