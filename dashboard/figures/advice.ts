/**
 * For each alert rule that a node can judge by itself: how bad it is, and what to do. The runbook
 * in docs/operations.md has the same advice for one who has only the alert.
 */
export const ADVICE = {
  MillpondDown: ['warning',
    'Open the page of that node, or ask its `/livez`, and read the end of its log. With ' +
    'PERMISSION_DENIED, give this node the block of `millpond permissions --role node`.'],
  MillpondDisconnected: ['critical',
    'Look at the NATS servers and the network. In the log, `connection` names the lost server ' +
    'and the reason, and `connection-problem` a refused login, certificate or permission. Do ' +
    'not restart the node: it connects again by itself.'],
  MillpondNotReady: ['warning',
    'While it fetches, wait: Activity shows how far it is. Else start the node that it names. ' +
    'Stop no other node meanwhile.'],
  MillpondNodeAway: ['warning',
    'Start it. Where its disk is gone, run `millpond forget <node>`: all that it alone had is ' +
    'lost.'],
  MillpondTooFewNodes: ['warning',
    "Start or add a node. Until then there are fewer copies than wanted, and `ack: 'all'` fails."],
  MillpondDataLost: ['critical',
    'Start the nodes if their disks are there: their data is merged. Else restore a backup, or ' +
    'write the data again from its source.'],
  MillpondStoreDamaged: ['critical',
    'Check the disk. With other replicas the node fetches the shard again. Without any, restore ' +
    'a backup, or start it with `--salvage`.'],
  MillpondReplicasDiffer: ['critical',
    'The log line `scrub-differs` names the shard and the nodes. Without a majority nothing is ' +
    'changed: compare the records of each node, and start the wrong one with an empty directory.'],
  MillpondSilentDamage: ['warning',
    'The node mends itself. Check its memory and disk, and replace the machine if it happens ' +
    'again.'],
  MillpondStoreFailing: ['critical',
    'Its log has the cause, most often a full disk. Make room, and do not stop the node: it has ' +
    'these writes in memory only, and tries again by itself.'],
  MillpondStoreSlow: ['warning',
    'Look for other users of the disk, such as a backup, or move the node to a faster disk.'],
  MillpondMemoryPressure: ['warning', 'Raise `--memory-mib`, or add a node.'],
  MillpondReplicationSlow: ['warning',
    'Compare the clocks of writers and nodes first. Then look at the load of this node, and for ' +
    'slow consumers in the log of nats-server.'],
  MillpondRepairsFailing: ['warning',
    'Look at that peer, and at the permissions of both nodes on the NATS server.'],
  MillpondConflict: ['warning',
    'Give each node a name and a data directory of its own, and all nodes the same shards, ' +
    'groups and replicas.'],
  MillpondClockDiffers: ['warning', 'Mend the time service of this machine.'],
  MillpondUpgradeNeeded: ['warning', 'Upgrade that node. These shards stay behind until then.'],
  MillpondWritesFailing: ['warning',
    'The event `write-failed` has the error, and the list of error codes says whether to retry.'],
  MillpondConsumerUnheld: ['critical',
    'Reads of these keys fail, and consumers wait. Start the nodes that are missing.'],
  MillpondGroupBehind: ['warning',
    'Start its consumers, or add members. Remove a group that is not needed with ' +
    '`millpond forget-group`.'],
  MillpondLagUnknown: ['warning', '`millpond status --lag` shows the error.']
} as const satisfies Record<string, readonly [severity: 'critical' | 'warning', advice: string]>
