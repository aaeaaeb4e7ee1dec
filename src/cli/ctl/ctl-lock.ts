import { Option, type Command } from 'commander'
import { compareBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { lockOf } from '../../client/txn/errors.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { Connection } from '../../client/connect/connection.js'
import type { RegionRoute } from '../../wire/messages.js'
import type { LockQueue } from '../../wire/txn-messages.js'
import { callLeader } from './call-leader.js'
import { onCluster } from './ctl-cluster.js'
import { recordModes, withRecordOptions, type RecordOptions } from './ctl-mvcc.js'
import { bytesJson, showKey } from '../bytes-text.js'
import { keyParts, scopeText, storedKeyText, txnCodecOf } from '../key-modes.js'
import { printJson, printLine, printNote, printTable } from '../output.js'
import { storeRef } from '../../transport/api.js'

/** A key that transactions wait for. */
interface Wait extends LockQueue {
  /** The key's lock; undefined if it was just released and the first waiter has not acquired it yet. */
  readonly holder: LockInfo | undefined
}

interface LockOptions extends RecordOptions {
  readonly all?: true
}

/** The transactional keys of every mode and keyspace. Those with a keyspace begin with `x`. */
const allSpaces: readonly KeyRange[] = [
  KeyCodec.unprefixed.space,
  { start: encodeBytes(Uint8Array.of(0x78)), end: encodeBytes(Uint8Array.of(0x79)) },
]

const requestMsMax = 5_000
const shownWaiters = 5

export function addLock(ctl: Command): void {
  const about = 'list lock waits (longest queue first), then locks in key order'
  withRecordOptions(ctl.command('lock').description(about), 100)
    .addOption(new Option('--all', 'those of every mode and keyspace').conflicts(['mode', 'keyspace']))
    .action(async (given: LockOptions, command: Command) => {
      await onCluster(command, async (connection, options) => {
        const codec = given.all ? undefined : txnCodecOf(given)
        const waits = await waitsOf(connection, given, codec)
        const locks: LockInfo[] = []
        for (const space of codec === undefined ? allSpaces : [codec.space])
          locks.push(...(await locksOf(connection, { ...given, limit: given.limit - locks.length }, space)))
        const view = new LockView(await connection.pd.tso(1), given.hex === true, codec)
        if (options.json)
          return printJson({
            locks: locks.map(lock => view.lockJson(lock)),
            waits: waits.map(wait => view.waitJson(wait)),
          })
        if (waits.length > 0) {
          printTable(
            ['key', 'locked by', 'holder began', 'waiter', 'since'],
            waits.flatMap(wait => view.waitRows(wait)),
          )
          printLine('')
        }
        printTable(
          ['key', 'type', 'transaction', 'began', 'ttl', 'primary'],
          locks.map(lock => view.lockRow(lock)),
        )
        if (locks.length + waits.length > 0) return
        printNote(
          given.all ? 'no locks in any keyspace' : `no locks ${scopeText(given, recordModes)}, and --all lists all`,
        )
      })
    })
}

const ago = (ms: number): string => `${seconds(ms)} ago`
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`

class LockView {
  constructor(
    readonly now: Ts,
    readonly isHex: boolean,
    /** Undefined for `--all`, which names the mode and keyspace of each key. */
    readonly codec: KeyCodec | undefined,
  ) {}

  #ageMs(txn: Ts): number {
    return physicalOf(this.now) - physicalOf(txn)
  }
  #key(key: Uint8Array): string | { hex: string } {
    return bytesJson(this.codec?.toLogical(key) ?? keyParts(key).key, this.isHex)
  }
  #text(key: Uint8Array): string {
    return this.codec === undefined ? storedKeyText(key) : showKey(this.codec.toLogical(key))
  }
  #scope(key: Uint8Array): object {
    const { mode, keyspace } = keyParts(key)
    return this.codec === undefined ? { mode, keyspace } : {}
  }

  lockRow({ key, lockType, lockVersion, lockTtl, primaryLock }: LockInfo): unknown[] {
    const began = ago(this.#ageMs(lockVersion))
    const ttl = seconds(Number(lockTtl))
    return [this.#text(key), lockType, lockVersion, began, ttl, this.#text(primaryLock)]
  }

  lockJson({ key, lockType, lockVersion, lockTtl, primaryLock }: LockInfo): object {
    return {
      key: this.#key(key),
      ...this.#scope(key),
      type: lockType,
      txn: String(lockVersion),
      ageMs: this.#ageMs(lockVersion),
      ttlMs: Number(lockTtl),
      primary: this.#key(primaryLock),
    }
  }

  /** One row per waiter, in the order in which they will acquire the lock. */
  waitRows({ key, holder, waiting, waiters }: Wait): unknown[][] {
    const owner = holder === undefined ? ['none', ''] : [holder.lockVersion, ago(this.#ageMs(holder.lockVersion))]
    const lock = [this.#text(key), ...owner]
    const rows = waiters.map(({ txn, waitedMs }, at) => [...(at === 0 ? lock : ['', '', '']), txn, ago(waitedMs)])
    return waiting > waiters.length ? [...rows, ['', '', '', `and ${waiting - waiters.length} more`, '']] : rows
  }

  waitJson({ key, holder, waiting, waiters }: Wait): object {
    return {
      key: this.#key(key),
      ...this.#scope(key),
      lockedBy: holder === undefined ? null : String(holder.lockVersion),
      lockedByAgeMs: holder === undefined ? null : this.#ageMs(holder.lockVersion),
      waiting,
      waiters: waiters.map(({ txn, waitedMs }) => ({ txn: String(txn), waitedMs: Math.round(waitedMs) })),
    }
  }
}

/** Asks every store, because each knows only the lock waits of the regions that it leads. */
async function waitsOf(connection: Connection, given: RecordOptions, codec: KeyCodec | undefined): Promise<Wait[]> {
  const stores = (await connection.pd.getStores()).filter(store => store.state !== 'tombstone')
  const queues = await Promise.all(
    stores.map(async ({ storeId, address }) => {
      const request = { queuesMax: given.limit, waitersMax: shownWaiters }
      const response = await connection
        .channel(address, storeRef(storeId))
        .call('ListLockWaits', request, { timeoutMs: requestMsMax })
      if (response.answered && response.result.ok) return response.result.value.queues
      const reason = !response.answered ? response.failure.reason : response.result.ok ? '' : response.result.error.kind
      process.stderr.write(`could not get lock waits from store ${storeId}: ${reason}\n`)
      return []
    }),
  )
  const ours = queues
    .flat()
    .filter(({ key }) => codec?.contains(key) ?? true)
    .sort((left, right) => right.waiting - left.waiting)
    .slice(0, given.limit)
  return await Promise.all(
    ours.map(async queue => {
      const alone = { start: engineKeyOf(queue.key), end: engineKeyOf(Buffer.concat([queue.key, Buffer.alloc(1)])) }
      const [holder] = await locksOf(connection, { ...given, limit: 1 }, alone)
      return { ...queue, holder }
    }),
  )
}

/** Scans the locks of a range, one region at a time. */
async function locksOf(connection: Connection, { limit }: RecordOptions, range: KeyRange): Promise<LockInfo[]> {
  const { end } = range
  const maxTs = await connection.pd.tso(1)
  const locks: LockInfo[] = []
  for (let start = range.start; locks.length < limit && compareBytes(start, end) < 0;) {
    const from = start
    // Remember the route of the last attempt, because the region's boundaries can change between retries.
    let route: RegionRoute | undefined
    const find = async (): Promise<RegionRoute | undefined> => (route = await connection.pd.getRegion(from))
    const page = await callLeader(connection, find, 'KvScanLock', context => ({
      context,
      start: from,
      end,
      maxTs,
      locksMax: limit - locks.length,
    }))
    locks.push(...page.locks, ...page.errors.flatMap(error => lockOf(error) ?? []))
    const border = route?.region.endKey
    start = page.resume ?? (border === undefined || border.length === 0 ? end : border)
  }
  return locks
}
