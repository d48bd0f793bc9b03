/**
 * The defaults and limits of a storm. They are separate, so that the command line can show them
 * without loading the suite.
 */

/** Records that must last for a whole run have a time to live of one hour. */
export const MAX_STORM_MINUTES = 50
/** Writes per second that a storm offers. This saturates two processors. */
export const DEFAULT_STORM_RATE = 6000
/** One more than there are replicas, so that placement groups move. */
export const DEFAULT_STORM_NODES = 4
