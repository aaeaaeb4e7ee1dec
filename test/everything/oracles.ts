/** The checks of a feed's copy, of writes under overload, of a catch-up, and of files and logs. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { PeerInfo } from '../../src/wire/messages.js'
import { md5 } from './ledger.js'

interface Change {
  readonly key: Uint8Array
  readonly value: Uint8Array | undefined
  readonly oldValue?: Uint8Array | undefined
}

export const hexOf = (key: Uint8Array): string => Buffer.from(key).toString('hex')

/** The rows that a feed has delivered. Old values reveal a missed change, also if a later one overwrites it before the next comparison. */
export class Copy {
  /** The MD5 of each value, by its key in hex. */
  readonly rows = new Map<string, string>()
  commitTs = 0n
  transactions = 0

  constructor(readonly name: string) {}

  apply(event: { readonly type: string; readonly commitTs: bigint; readonly changes: readonly Change[] }): void {
    const { type, commitTs, changes } = event
    const what = `the feed of ${this.name} at ${commitTs}`
    if (type === 'commit') {
      assert.ok(commitTs > this.commitTs, `${what} follows ${this.commitTs}`)
      this.transactions++
    }
    this.commitTs = commitTs
    for (const { key, value, oldValue } of changes) {
      const name = hexOf(key)
      assert.ok(
        this.rows.get(name) === (oldValue && md5(oldValue)),
        `${what}: the old value of ${name} is not the copy's`,
      )
      if (value === undefined) this.rows.delete(name)
      else this.rows.set(name, md5(value))
    }
  }
}

/** The values that each key may have, if no key has two writes in flight. A write with an unknown outcome may apply at any later time. */
export class Registers {
  readonly #acknowledged = new Map<string, string>()
  readonly #unknown = new Map<string, string[]>()

  record(key: string, value: string, outcome: 'acknowledged' | 'unknown'): void {
    if (outcome === 'acknowledged') this.#acknowledged.set(key, value)
    else this.#unknown.set(key, [...(this.#unknown.get(key) ?? []), value])
  }

  check(stored: ReadonlyMap<string, string>): void {
    for (const key of new Set([...stored.keys(), ...this.#acknowledged.keys()])) {
      const value = stored.get(key)
      const last = this.#acknowledged.get(key)
      const isAllowed = value === last || (value !== undefined && this.#unknown.get(key)?.includes(value) === true)
      assert.ok(isAllowed, `${key} is ${value ?? 'absent'}, but its last acknowledged write was ${last ?? 'none'}`)
    }
  }
}

/**
 * The regions whose replica on a node has missed writes while the node was down. A region that has split, merged or moved meanwhile is left
 * out, because its new replicas may need a snapshot.
 * @param before  the node's replicas before it stopped, and `after`, when it has caught up
 * @param others  another node's replicas at the end of the outage
 */
export function missedWrites(
  before: readonly PeerInfo[],
  others: readonly PeerInfo[],
  after: readonly PeerInfo[],
): number[] {
  const idOf = ({ peerId, region: { epoch } }: PeerInfo): string => `${peerId} ${epoch.confVer}:${epoch.version}`
  const unchanged = new Set(after.map(idOf))
  const committed = new Map(others.map(peer => [peer.region.regionId, peer.committed]))
  return before
    .filter(peer => unchanged.has(idOf(peer)) && (committed.get(peer.region.regionId) ?? 0) > peer.lastIndex)
    .map(({ region }) => region.regionId)
}

/** What `read` returns for each file below a folder. A running store may delete files and folders meanwhile. */
export function mapFiles<T>(folder: string, read: (path: string) => T): T[] {
  const unlessGone = <U>(run: () => U[]): U[] => {
    try {
      return run()
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
      throw error
    }
  }
  return unlessGone(() => readdirSync(folder, { withFileTypes: true })).flatMap(entry => {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) return mapFiles(path, read)
    return entry.isFile() ? unlessGone(() => [read(path)]) : []
  })
}

/** @returns the number of files */
export function assertNoPlaintext(folder: string, text: string): number {
  const files = mapFiles(folder, path => {
    assert.ok(!readFileSync(path).includes(text), `${path} has "${text}" in plaintext`)
  })
  assert.ok(files.length > 0, `${folder} has no files`)
  return files.length
}

/** No injected fault explains these events. */
const bugEvents = [
  'cdc.gap',
  'gateway.call-failed',
  'node.fatal',
  'pd-client.tso-went-back',
  'peer.damaged',
  'region.id-reused',
  'region.inconsistent',
  'request.exception',
  'store.bad-record',
  'store.file-damaged',
  'txn.late-commit',
]

export function assertCleanLog(name: string, log: string): void {
  assert.ok(log !== '', `the log of ${name} is empty`)
  const line = log.split('\n').find(one => bugEvents.some(event => one.includes(event)))
  assert.ok(line === undefined, `${name} has logged: ${line?.substring(0, 1_000)}`)
}

/** @param keptBytes  the largest size of a log that keeps entries for an absent host */
export function keptEntriesText(keptBytes: number): string {
  assert.ok(keptBytes >= 0, 'a store does not report the size of its kept entries')
  assert.ok(keptBytes > 0, 'not exercised: no store keeps entries for the absent host')
  return `a log of ${keptBytes} bytes kept entries for the host, and released them`
}
