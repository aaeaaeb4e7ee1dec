/** The GC barriers of one location. A store refuses reads below the safe point, so losing one fails the backup and cannot falsify it. */
import { createHash } from 'node:crypto'
import { ignore } from '../common/assert.js'
import type { Env, Timer } from '../common/env.js'
import type { Ts } from '../common/ids.js'
import { PdRefusedError, type PdClient } from '../pd/api.js'
import type { ClusterLink } from './cluster-link.js'
import type { LocationIdentity, Plan } from './format.js'
import { findPathBarrier, findPathHold } from './migrations/path-barriers.js'
import type { BackupStorage } from './storage/api.js'

/** An interrupted backup is resumed for this long. After that its timestamp is too old for a new request. */
const barrierTtlMs = 3_600_000
const renewMs = 60_000
/** While a running backup's barrier has a reason that does not end in this, a PD of 0.8.0 finishes no restore of a keyspace. */
const awareBackupMark = ' (allows keyspace restores)'

const ownerOf = (text: string): string => `backup-${createHash('sha256').update(text).digest('hex').slice(0, 12)}`
const oldestTs = ({ ts, base }: Plan): Ts => BigInt(base?.ts ?? ts) as Ts

export class GcBarriers {
  readonly #env: Env
  readonly #pd: PdClient
  readonly #storage: BackupStorage
  readonly #location: string
  readonly #owner: string
  #timer: Timer | undefined

  constructor({ env, pd }: ClusterLink, storage: BackupStorage, { id }: LocationIdentity) {
    this.#env = env
    this.#pd = pd
    this.#storage = storage
    this.#location = storage.describe('').slice(0, 100)
    // A copy of a location has the same id, and needs barriers of its own.
    this.#owner = ownerOf([id, storage.endpoint, storage.describe('')].join('\n'))
  }

  /** Takes over the barrier of an interrupted backup. @returns false if it has expired */
  async resume(plan: Plan): Promise<boolean> {
    const { barriers } = await this.#pd.getGcStatus()
    const old = findPathBarrier(barriers, this.#storage, oldestTs(plan))
    const isHeld = old !== undefined || barriers.some(({ owner }) => owner === this.#owner)
    if (!isHeld || !(await this.set(plan))) return false
    if (old !== undefined) await this.#drop(old.owner)
    return true
  }

  /** Sets the barrier of a running backup, and keeps renewing it. @returns false if GC has passed the plan's timestamps */
  async set(plan: Plan): Promise<boolean> {
    const barrier = {
      owner: this.#owner,
      ts: oldestTs(plan),
      ttlMs: barrierTtlMs,
      reason: `backup to ${this.#location}${awareBackupMark}`,
    }
    try {
      await this.#pd.setGcBarrier(barrier)
    } catch (error) {
      if (error instanceof PdRefusedError && error.error.kind === 'BelowSafePoint') return false
      throw error
    }
    const renew = (): void => {
      this.#timer = this.#env.setTimer(renewMs, renew)
      this.#pd.setGcBarrier(barrier).catch((error: unknown) => {
        ignore(error, 'the next renewal comes in time')
      })
    }
    this.#timer = this.#env.setTimer(renewMs, renew)
    return true
  }

  /** Moves the GC barrier that keeps versions for the next incremental backup to the timestamp of a completed backup. */
  async hold(ts: Ts, ttlMs: number): Promise<void> {
    const reason = `next incremental backup to ${this.#location}`
    const { barriers } = await this.#pd.setGcBarrier({ owner: `${this.#owner}-hold`, ts, ttlMs, reason })
    const old = await findPathHold(barriers, this.#storage)
    if (old !== undefined) await this.#drop(old.owner)
  }

  stopRenewing(): void {
    this.#timer?.cancel()
  }

  /** Drops the barrier of the running backup. */
  async drop(): Promise<void> {
    this.stopRenewing()
    await this.#drop(this.#owner)
  }

  async #drop(owner: string): Promise<void> {
    await this.#pd.dropGcBarrier(owner).catch((error: unknown) => {
      ignore(error, 'it expires')
    })
  }

  /** Drops the barrier and throws, after a failure that leaves nothing to resume. */
  async dropAndThrow(error: unknown): Promise<never> {
    await this.drop()
    throw error
  }
}
