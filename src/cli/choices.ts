/** Flag values that the grammar and the commands share. Every `--help` loads this module, so it must stay small. */

/** The value formats. `text`: JSON strings without their quotes. `json`: any JSON. `bytes`: unchanged. */
export const valueForms = ["text", "json", "bytes"] as const;
export type ValueForm = (typeof valueForms)[number];

/** The algorithms of `ring plan`. Jump and Anchor are omitted: they depend on the history of changes. */
export const planAlgorithms = ["slot-table", "ring", "rendezvous", "maglev", "multi-probe"] as const;
export type PlanAlgorithm = (typeof planAlgorithms)[number];

/** The systems that `althing demo` shows, in the order of its scenarios. */
export const demoSystems = ["paxos", "raft", "ring", "2pc", "sagas", "files", "mapreduce", "sql"] as const;
export type DemoSystem = (typeof demoSystems)[number];

export const shells = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof shells)[number];

/** The default directory of `althing init` and `althing cert`. */
export const CLUSTER_DIRECTORY = "althing-cluster";
