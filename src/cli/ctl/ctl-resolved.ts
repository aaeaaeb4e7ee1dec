import type { Command } from 'commander'
import { physicalOf, type StoreId, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { userKey } from '../../client/txn/errors.js'
import type { StoreHealth } from '../../wire/messages.js'
import { onCluster } from './ctl-cluster.js'
import { bytesJson } from '../bytes-text.js'
import { storedKeyText } from '../key-modes.js'
import { printJson, printTable } from '../output.js'

export interface Resolved {
  readonly storeId: StoreId
  readonly resolvedTs: Ts
  /** Null if the store has not reported a resolved timestamp. */
  readonly behindMs: number | null
  readonly lock: {
    readonly key: Uint8Array
    readonly primary: Uint8Array
    readonly startTs: Ts
    readonly ageMs: number
  } | null
}

export function resolvedOf({ storeId, stats: { resolvedTs, heldBy } }: StoreHealth, now: Ts): Resolved {
  const ageMs = (ts: Ts): number => physicalOf(now) - physicalOf(ts)
  return {
    storeId,
    resolvedTs,
    behindMs: resolvedTs === tsZero ? null : ageMs(resolvedTs),
    lock:
      heldBy === undefined
        ? null
        : { key: heldBy.key, primary: heldBy.primary, startTs: heldBy.startTs, ageMs: ageMs(heldBy.startTs) },
  }
}

export const resolvedJson = ({ lock, ...rest }: Resolved): object => ({
  ...rest,
  lock: lock && { ...lock, key: bytesJson(userKey(lock.key), false), primary: bytesJson(userKey(lock.primary), false) },
})

/** Adds `ctl resolved`, which shows each store's resolved timestamp and the lock that holds it back. */
export function addResolved(ctl: Command): void {
  ctl
    .command('resolved')
    .description(
      "show each store's resolved timestamp, which bounds stale reads and watches, and the lock that holds it back",
    )
    .action(async (_options: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        const [now, { stores }] = await Promise.all([pd.tso(1), pd.getHealth()])
        const rows = stores.map(store => resolvedOf(store, now))
        if (options.json) return printJson(rows.map(resolvedJson))
        const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
        const ofLock = (lock: Resolved['lock']): readonly unknown[] =>
          lock === null
            ? ['none', '', '', '']
            : [storedKeyText(lock.key), lock.startTs, `${seconds(lock.ageMs)} ago`, storedKeyText(lock.primary)]
        printTable(
          ['store', 'resolved', 'held by the lock on', 'of transaction', 'began', 'primary'],
          rows.map(({ storeId, behindMs: ms, lock }) => [
            storeId,
            ms === null ? 'not reported' : `${seconds(ms)} ago`,
            ...ofLock(lock),
          ]),
        )
      })
    })
}
