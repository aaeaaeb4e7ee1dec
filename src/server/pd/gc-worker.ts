import type { Env, Timer } from '../../common/env.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { keyText } from '../../client/errors.js'
import { userKey } from '../../client/txn/errors.js'
import type { LockCleaner } from '../../client/lock-cleaner.js'
import type { KeyPart } from '../../client/txn/lock-survey.js'
import { knob, knobValue, type Knobs } from '../../common/knobs.js'
import { historyMarkOf } from '../../pd/core/history-breaks.js'
import { afterAllKeys, keyBytes } from '../../pd/core/key-text.js'
import type { RegionTree } from '../../pd/core/regions/region-tree.js'
import type { PdNode } from '../../pd/pd-node.js'
import { sha256 } from '../../runtime/process/sha256.js'

export interface GcWorkerPorts {
  readonly env: Env
  readonly node: PdNode
  /** Opens the client that resolves locks, when GC has work. It is closed when this member stops leading. */
  readonly openCleaner: () => LockCleaner
}

/** Rounds per GC life time, and the bounds on the interval between them. */
const roundsPerLifeTime = 10
const roundMsMin = 100
const roundMsMax = 60_000
/** With a life time of 0, a round only saves the clock and notices a new setting. */
const disabledRoundMs = 1_000
const clearMsMax = 120_000
/** The stores send one digest for each part of the keys. A cluster with fewer regions than two parts lists its ranges. */
const partRegionsMin = knob('gc.survey.part-regions', { usual: 256, least: 1 })
const partsMax = 256
/** Every store receives the borders of all parts, so long keys make for fewer parts. */
const borderBytesMax = 64 << 10

export const gcRoundMs = (lifeTimeMs: number): number =>
  lifeTimeMs === 0 ? disabledRoundMs : Math.min(roundMsMax, Math.max(roundMsMin, lifeTimeMs / roundsPerLifeTime))

/**
 * Runs GC on the PD leader: resolves the locks below the next safe point, and then moves the safe point there. A live
 * transaction holds it back, and so does an unreachable store.
 */
export class GcWorker {
  readonly #ports: GcWorkerPorts
  #cleaner: LockCleaner | undefined
  #timer: Timer | undefined
  #isClosed = false

  constructor(ports: GcWorkerPorts) {
    this.#ports = ports
    this.#later()
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#rest()
  }

  #later(): void {
    const { env, node } = this.#ports
    const roundMs = gcRoundMs((node.leadership ?? node).config.gcLifeTimeMs)
    if (!this.#isClosed)
      this.#timer = env.setTimer(roundMs, () => {
        void this.#round().then(() => {
          this.#later()
        })
      })
  }

  #rest(): void {
    this.#cleaner?.close()
    this.#cleaner = undefined
  }

  /** Runs one GC round. Never rejects. */
  async #round(): Promise<void> {
    const { env, node, openCleaner } = this.#ports
    const target = node.leadership?.gc.target
    if (node.leadership === undefined) this.#rest()
    node.leadership?.gc.saveClock()
    if (target === undefined) return
    this.#cleaner ??= openCleaner()
    const { safePoint, obstacle } = await clearLocks(node, this.#cleaner, nextSweepTs(node, this.#cleaner, target))
    if (safePoint === undefined) env.log('warn', 'pd.gc-waits', { reason: obstacle })
    const gc = node.leadership?.gc
    if (gc === undefined) return
    // Read the target again, because the life time may have grown during the sweep.
    const allowed = gc.target
    if (safePoint !== undefined && allowed !== undefined) {
      await new Promise(resolve => {
        gc.raise(safePoint < allowed ? safePoint : allowed, 'pd', resolve)
      })
    }
    gc.obstacle = obstacle
  }
}

export interface Cleared {
  /** How far the safe point may move; undefined when the locks could not be checked. */
  readonly safePoint: Ts | undefined
  /** Why the safe point cannot reach its target; empty if it can. */
  readonly obstacle: string
}

/** Divides all keys into parts with about equally many regions. A tree that is incomplete or out of date only makes them uneven. */
export function keyPartsOf(tree: RegionTree | undefined, knobs?: Knobs): readonly KeyPart[] {
  const wanted = Math.min(partsMax, Math.floor((tree?.size ?? 0) / knobValue(partRegionsMin, knobs)))
  if (tree === undefined || wanted < 2) return [{ start: keyBytes(''), end: keyBytes(''), regions: 1 }]
  let runs = tree.sample('', afterAllKeys, wanted)
  const bytes = runs.reduce((sum, { first }) => sum + first.start.length, 0)
  if (bytes > borderBytesMax) runs = tree.sample('', afterAllKeys, Math.ceil((wanted * borderBytesMax) / bytes))
  return runs.map(({ first, count }, at) => ({
    start: keyBytes(at === 0 ? '' : first.start),
    end: keyBytes(runs[at + 1]?.first.start ?? ''),
    regions: count,
  }))
}

/** A sweep that has failed is finished first. Starting again at each new target, sweeps that need more than one round would never end. */
export function nextSweepTs(node: PdNode, { unfinishedTs }: LockCleaner, target: Ts): Ts {
  const isUseful = unfinishedTs !== undefined && unfinishedTs > node.state.gc.safePoint && unfinishedTs < target
  return isUseful ? unfinishedTs : target
}

/** Resolves the locks of all keyspaces up to `target`. Every move of the safe point comes after this. Never rejects. */
export async function clearLocks(node: PdNode, cleaner: LockCleaner, target: Ts): Promise<Cleared> {
  try {
    const parts = keyPartsOf(node.leadership?.routes.tree, node.env.knobs)
    // After an unsafe recovery, a rewind or a restore, keys that were scanned may have old locks again.
    const historyMark = historyMarkOf(node.state)
    const lock = await cleaner.clear(target, clearMsMax, { parts, sha256 }, historyMark)
    if (historyMarkOf(node.state) !== historyMark)
      return {
        safePoint: undefined,
        obstacle: 'a recovery, a rewind or a restore has interrupted the search for old locks',
      }
    if (lock === undefined) return { safePoint: target, obstacle: '' }
    const seconds = Math.round((physicalOf(target) - physicalOf(lock.lockVersion)) / 1_000)
    const [key, primary] = [lock.key, lock.primaryLock].map(one => keyText(userKey(one)))
    return {
      safePoint: lock.lockVersion > target ? target : lock.lockVersion,
      obstacle:
        `transaction ${lock.lockVersion} is still active; it began ${seconds} s before ${target} and has locked ${key} ` +
        `(primary ${primary})`,
    }
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error)
    return { safePoint: undefined, obstacle: `locks below ${target} cannot be resolved: ${reason}` }
  }
}
