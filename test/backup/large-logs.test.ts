/** The memory that listing and checking a log take for each of its files. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import t from 'tap'
import { LogFolder, storesAtOnce, type LogStorage } from '../../src/backup/log/log-folder.js'
import { surveyLog } from '../../src/backup/log/replay.js'
import { restorableOf } from '../../src/backup/log/restorable.js'
import { composeTs, type Ts } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import { groupFolder, groupOf, groupSize, metaFileOf, type MetaFile } from '../../src/logbackup/format/continuous.js'
import type { Metadata } from '../../src/kvproto/generated/backup.js'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as () => void

function usedBytes(): number {
  gc()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

const at = (second: number): Ts => composeTs(Date.UTC(2020, 0, 1) + 1_000 * second, 0)
const hashOf = (sequence: number): string =>
  ((0x9e37_79b9_7f4a_7c15n * BigInt(sequence)) % 2n ** 64n).toString(16).padStart(16, '0')
const fileOf = (storeId: number, sequence: number): MetaFile =>
  metaFileOf({
    storeId,
    sequence,
    minTs: at(sequence),
    maxTs: at(sequence),
    earlierMaxTs: sequence === 1 ? (0n as Ts) : at(sequence - 1),
    checkpointTs: at(sequence - 1),
    hash: hashOf(sequence),
    previousHash: hashOf(sequence - 1),
  })
const dataNameOf = ({ storeId, sequence }: MetaFile): string => `${storeId}-${sequence}-n.log`

/** Each store has a file for each second. Names are made while they are listed, and `onListed` runs after each listing. */
function logOf(stores: number, seconds: number, onListed: (path: string) => void = () => {}) {
  const storage: LogStorage = {
    describe: path => path,
    read: () => Promise.resolve(undefined),
    async *files(path) {
      const [, kind, group] = path.split('/')
      const [store, number] = group?.split('-').map(Number) ?? []
      const [first, last] = number === undefined ? [1, seconds] : [number * groupSize, (number + 1) * groupSize - 1]
      for (let storeId = store ?? 1; storeId <= (store ?? stores); storeId++) {
        for (let sequence = Math.max(1, first); sequence <= Math.min(seconds, last); sequence++) {
          const file = fileOf(storeId, sequence)
          const name = kind === 'meta' ? file.name : dataNameOf(file)
          yield group === undefined ? `${groupFolder(storeId, groupOf(sequence))}/${name}` : name
        }
      }
      onListed(path)
    },
  }
  const heads = Array.from({ length: stores }, (_, index) => fileOf(index + 1, seconds).name)
  const checkpoint = { clusterId: '1', fromTs: at(0), checkpointTs: at(seconds), heads }
  return { folder: new LogFolder(storage, 'log', logCodec), checkpoint, bases: [{ ts: at(0) }] }
}

t.test('finding the restorable points takes under 25 bytes for each file', async t => {
  await restorableOf(logOf(2, 1_000))
  const stores = 4
  const seconds = 10_000
  const before = usedBytes()
  let bytes = 0
  const log = logOf(stores, seconds, path => {
    if (path === `log/meta/${groupFolder(stores, 0)}`) bytes = (usedBytes() - before) / (stores * seconds)
  })
  t.strictSame(await restorableOf(log), { intervals: [{ fromTs: at(0), toTs: at(seconds) }], problem: undefined })
  t.ok(bytes !== 0 && bytes < 25, `${bytes} bytes`)
})

t.test("a restore takes under 100 bytes for each file, and holds only some stores' names", async t => {
  const stores = 8 * storesAtOnce
  const seconds = 256
  const small = logOf(2, 1_000)
  await small.folder.select(small.checkpoint, at(0), at(1_000))
  const before = usedBytes()
  const perFile = (): number => (usedBytes() - before) / (stores * seconds)
  let listing = 0
  const { folder, checkpoint } = logOf(stores, seconds, path => {
    if (path === `log/meta/${groupFolder(stores, 0)}`) listing = perFile()
  })
  const { files, missing } = await folder.select(checkpoint, at(0), at(seconds))
  const kept = perFile()
  t.ok(kept < 100 && listing > 0 && listing < 250, `${kept} bytes, and ${listing} during the listing`)
  t.strictSame([files.length, missing], [stores * seconds, []])
  t.strictSame([...files.slice(stores - 1, stores + 1)], [fileOf(stores, 1), fileOf(1, 2)], 'by their oldest timestamp')
  t.strictSame([files.from(at(200)).at(0), files.from(at(seconds + 1)).length], [fileOf(1, 200), 0])
})

t.test('the data files are looked up in batches, and a missing one is found in the last', async t => {
  const { folder, checkpoint } = logOf(2, 125)
  const { files } = await folder.select(checkpoint, at(0), at(125))
  folder.readMeta = async file => {
    const name = file.name === files.at(249)!.name ? 'lost.log' : dataNameOf(file)
    const path = `data/${groupFolder(file.storeId, groupOf(file.sequence))}/${name}`
    return { fileGroups: [{ path }], destructions: [] } as unknown as Metadata
  }
  const absent = t.capture(folder, 'absent', folder.absent.bind(folder))
  await t.rejects(
    surveyLog({ log: folder, files, baseTs: at(0), toTs: at(125) }, undefined, 100),
    /lost\.log is missing/,
  )
  t.strictSame(
    absent().map(({ args }) => [...args[0]].length),
    [100, 100, 50],
  )
})
