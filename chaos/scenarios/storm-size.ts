/** The size of a storm. The command line names it without loading the suite. */

/** Records that are to last throughout a run live for an hour. */
export const MOST_MINUTES = 50
/** Writes per second that a storm offers. They use two processors up. */
export const USUAL_RATE = 6000
/** One more than there are replicas, so that placement groups move. */
export const USUAL_NODES = 4
