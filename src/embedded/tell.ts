/**
 * Calls an application callback. If it throws, the error is raised as an uncaught exception, and the caller of `tell`
 * continues: a faulty listener does not affect the others.
 */
export function tell(listener: () => void): void {
  try {
    listener();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
