/** The simulation finds planted bugs: those that take it a while. */
import { areFound } from '../planted.js'

areFound(['diff-claims-more', 'cursor-overwritten', 'cursors-joined-by-clocks',
  'lost-hints-unnoticed', 'phase-unchecked-at-server', 'drain-skipped', 'ready-too-early',
  'ready-as-fetched', 'tombstone-dropped', 'gap-ignored', 'ready-by-silence'])
