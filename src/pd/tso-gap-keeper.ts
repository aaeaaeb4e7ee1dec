import type { TsoGap } from '../meta/tso-gaps.js'
import { physicalOf, type StoreId } from '../common/ids.js'
import type { ClusterState } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'
import { historyBreaksOf, recordBreaks } from './core/history-breaks.js'

interface GapPorts {
  readonly state: () => ClusterState
  readonly propose: (command: PdCommand, done: () => void) => void
}

/**
 * Records the timestamps that a leadership skips at its start (meta/tso-gaps.ts).
 *
 * The first TSO window overwrites the old bound, so the gap is proposed before it, when nobody knows yet what has happened. A store whose
 * process has run since before the gap then proves that the cluster was not started from a copy, and the gap is withdrawn. So an outage of
 * PD alone leaves none, although stores may calculate commit timestamps during it.
 */
export class TsoGapKeeper {
  readonly #ports: GapPorts
  /** While this leadership's gap stands: the gaps before it, and the incarnations of the stores at its start. */
  #before: { readonly gaps: readonly TsoGap[]; readonly incarnations: ReadonlyMap<StoreId, number> } | undefined
  #gaps: readonly TsoGap[] | undefined

  /** Create it before the leadership proposes anything else. @param startMs  no timestamp of the leadership is below this */
  constructor(ports: GapPorts, startMs: number) {
    this.#ports = ports
    const { tsoResumeMs: fromMs, incarnations, gc, scheduling } = ports.state()
    if (startMs <= fromMs || incarnations.size === 0) return
    // No consumer can continue from below the GC safe point.
    const gaps = historyBreaksOf(scheduling.tuning).tsoGaps.filter(({ toMs }) => toMs > physicalOf(gc.safePoint))
    this.#before = { gaps, incarnations: new Map(incarnations) }
    ports.propose(recordBreaks({ tsoGaps: [...gaps, { fromMs, toMs: startMs }] }), () => {})
  }

  get gaps(): readonly TsoGap[] {
    return this.#gaps ?? historyBreaksOf(this.#ports.state().scheduling.tuning).tsoGaps
  }

  /** A store has confirmed that PD's state is no older than its own. */
  onHeartbeat(storeId: StoreId, incarnation: number): void {
    if (this.#before?.incarnations.get(storeId) !== incarnation) return
    this.#gaps = this.#before.gaps
    this.#before = undefined
    this.#ports.propose(recordBreaks({ tsoGaps: this.#gaps }), () => {})
  }
}
