/**
 * Adds the origin to the changes that a step of a saga makes, if an event has started its run. Their events then have a
 * greater depth, so a loop ends (saga-event/bounded-depth).
 */
import type { FileCallName, FileService } from "./file-service.ts";

const changes: readonly FileCallName[] = ["copy", "rename", "remove", "complete-upload"];

/** The id of a run that an event has started. It begins the ids of its child runs. */
const ORIGIN = /^event-[\w-]{1,58}(?=\/|$)/;

export const isOrigin = (text: string): boolean => ORIGIN.exec(text)?.[0] === text;

/** `currentRun`: the run whose step is calling. */
export function tracedService(service: FileService, currentRun: () => string | undefined): FileService {
  const traced = <Request>(request: Request, isChange: boolean): Request => {
    const origin = isChange ? ORIGIN.exec(currentRun() ?? "")?.[0] : undefined;
    return origin === undefined ? request : { ...request, origin };
  };
  return {
    call: (name, request, options) => service.call(name, traced(request, changes.includes(name)), options),
    write: (target, ...rest) => service.write(traced(target, target.type !== "part"), ...rest),
    open: (request, options) => service.open(request, options),
    close: () => service.close?.(),
  };
}
