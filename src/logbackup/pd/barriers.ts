/** The GC barriers of a log backup task. */
import { physicalOf, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { GcKeeper } from '../../pd/gc-keeper.js'
import type { GcBarrier } from '../../wire/messages.js'

export type Gc = Pick<GcKeeper, 'status' | 'setBarrier' | 'owners'>

const owner = 'log-backup'
/** A task that makes no progress for this long no longer holds back GC, and fails once GC has passed it. */
const ttlMs = 24 * 3_600_000
/** The barrier follows the checkpoint in steps of this size. */
const stepMs = 5_000
/** The barriers that TiDB's advancer and `br log pause` and `resume` set. They outlive a task that is stopped without them. */
const brOwners = /^(log-backup-coordinator|.*_pause_safepoint)$/s

const drop = (gc: Gc, dropped: string): Promise<unknown> =>
  new Promise(resolve => {
    gc.setBarrier({ owner: dropped, ts: tsZero, ttlMs: 0, reason: '' }, resolve)
  })

/** `br log start` holds GC for 30 minutes under a random name. A backup's barrier has such a name too, but lasts 5 minutes. */
const isOfStart = (barrier: GcBarrier, startTs: Ts): boolean =>
  /^br-[\da-f-]{36}$/.test(barrier.owner) &&
  barrier.ts === startTs - 1n &&
  barrier.leftMs > 600_000 &&
  barrier.leftMs <= 1_800_000

/** Moves the task's barrier to its checkpoint. If that fails, the barrier stays where it was. */
export async function holdGc(gc: Gc, name: string, ts: Ts, startTs: Ts): Promise<void> {
  const { barriers } = gc.status()
  const held = barriers.find(barrier => barrier.owner === owner)
  if (held !== undefined && held.ts <= ts && physicalOf(ts) - physicalOf(held.ts) < stepMs) return
  const reason = `the checkpoint of the log backup task ${name.slice(0, 100)}`
  const isHeld = await new Promise<boolean>(resolve => {
    gc.setBarrier({ owner, ts, ttlMs, reason }, ({ ok }) => {
      resolve(ok)
    })
  })
  if (isHeld) await Promise.all(barriers.filter(one => isOfStart(one, startTs)).map(one => drop(gc, one.owner)))
}

/** Drops the barriers that a stopped task has left. */
export async function releaseGc(gc: Gc): Promise<void> {
  const { owners } = gc
  if (!owners.includes(owner)) return
  // PD's own goes last, so that a new leader finds it and repeats this.
  await Promise.all([...owners.filter(one => brOwners.test(one)), owner].map(one => drop(gc, one)))
}

/** Whether `karst backup` is reading a snapshot, or may resume one (backup/gc-barriers.ts). */
export const isBackingUp = (gc: Gc): boolean => gc.owners.some(one => /^backup-[\da-f]{12}$/.test(one))
