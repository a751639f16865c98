/**
 * The row that a restore of a cluster adds to each namespace (restore-hold/until-released). Its value is the wall time
 * of the restore. While it exists, the runs from before that time have no deadline, and no ended run is deleted.
 */

/** The key part after the namespace. It sorts right after the rows that a poll reads, and before those of the runs. */
export const RESTORE_MARK = "dispatch restored";
