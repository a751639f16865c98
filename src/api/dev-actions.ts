/** The faults that the console can inject into a cluster of `althing dev`. */
export const devActions = ["kill", "start", "restart", "pause", "resume", "cut", "join"] as const;
export type DevAction = (typeof devActions)[number];
