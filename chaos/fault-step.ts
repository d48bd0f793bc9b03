/**
 * The meaning of something that is done to a cluster. `cut`: nodes that clients hear are out of
 * touch until the next step. `mend`: from here on nothing keeps the cluster from being whole.
 */
export type FaultStep = 'harm' | 'cut' | 'mend'
