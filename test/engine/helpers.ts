import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, term, type RegionId } from '../../src/common/ids.js'
import type { Engine, FileDone, LogBatch, RaftLog, StagedRows } from '../../src/engine/api.js'
import { addon } from '../../src/engine/native.js'
import { RocksEngine } from '../../src/engine/rocks-engine.js'
import { EntryType, type Entry, type HardState } from '../../src/raft/types.js'
import { fixedKnobs } from '../../src/sim/drawn-knobs.js'

export const key = (text: string): Uint8Array => utf8(text)
export const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes === undefined ? undefined : Buffer.from(bytes).toString()

/** For tests in which 'cold' shows what the engine's own caches lack: the event loop then reads nothing from the page cache. */
export const withoutPageCache = fixedKnobs({ 'engine.read.loop-blocks': 0 })

export function temporaryFolder(): { path: string; remove: () => void } {
  const path = mkdtempSync(join(tmpdir(), 'karst-engine-'))
  return { path, remove: () => rmSync(path, { recursive: true, force: true }) }
}

export const submitted = (engine: Engine, batch: Uint8Array): Promise<void> =>
  new Promise(resolve => engine.submit(batch, resolve))
export const flushed = (engine: Engine): Promise<void> => new Promise(resolve => engine.flush(resolve))
export const nextTurn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))
export const awaited = <T>(start: (done: FileDone<T>) => void): Promise<T> =>
  new Promise((resolve, reject) => {
    start(result => {
      if (result.ok) resolve(result.value)
      else reject(result.error)
    })
  })

/** @throws StorageError */
export async function sealed(staged: StagedRows, batches: readonly Uint8Array[]): Promise<StagedRows> {
  for (const batch of batches) await promisify(staged.add.bind(staged))(batch)
  await promisify(staged.seal.bind(staged))()
  return staged
}
export const ingest = (staged: StagedRows): Promise<void> => promisify(staged.ingest.bind(staged))()
export const ingested = async (engine: Engine, batches: readonly Uint8Array[]): Promise<void> =>
  ingest(await sealed(engine.stage(emptyBytes, emptyBytes), batches))

/** What a killed process leaves behind, without killing one: closed with its memtables unflushed. */
export function crashRocks(engine: Engine): void {
  if (!(engine instanceof RocksEngine)) throw new TypeError('not a RocksEngine')
  addon.engineClose(engine.handle)
}

export const region = (id: number): RegionId => regionId(id)
export const entry = (index: number, inTerm: number, data: string | Uint8Array = `e${index}`): Entry => ({
  term: term(inTerm),
  index: logIndex(index),
  type: EntryType.Normal,
  data: typeof data === 'string' ? utf8(data) : data,
})
export const entries = (from: number, to: number, inTerm: number, bytes = 8): Entry[] =>
  Array.from({ length: to - from + 1 }, (_, i) => entry(from + i, inTerm, `${from + i}:${inTerm}`.padEnd(bytes, '.')))
export const hard = (inTerm: number, vote: number, commit: number): HardState => ({
  term: term(inTerm),
  vote: peerId(vote),
  commit: logIndex(commit),
})

/** Appends and waits until it is durable. */
export function durable(log: RaftLog, build: (batch: LogBatch) => void): Promise<void> {
  const batch = log.batch()
  build(batch)
  return new Promise(resolve => log.append(batch, true, resolve))
}

export const show = (list: readonly Entry[]): string =>
  list.map(item => `${item.index}/${item.term}/${Buffer.from(item.data).toString()}`).join(' ')

/** Everything a log says of a region, as text. */
export function describeLog(log: RaftLog): string {
  const lines = log.regions().map(item => {
    const low = logIndex(item.truncatedIndex + 1)
    const high = logIndex(item.lastIndex + 1)
    const list = low < high ? show(log.entries(item.regionId, low, high, Infinity)) : ''
    const terms = Array.from({ length: item.lastIndex - item.truncatedIndex + 1 }, (_, i) =>
      log.term(item.regionId, logIndex(item.truncatedIndex + i)),
    ).join(',')
    const state = item.hardState
    return (
      `${item.regionId} (${item.truncatedIndex}/${item.truncatedTerm}, ${item.lastIndex}] ` +
      `hard=${state === undefined ? '-' : `${state.term}/${state.vote}/${state.commit}`} terms=${terms} ` +
      `states=${[1, 2].map(kind => text(log.state(item.regionId, kind as 1 | 2)) ?? '-').join('/')} ${list}`
    )
  })
  return lines.join('\n')
}
