/** A replay for a target in which the last write wins, on logs whose files overlap in time. */
import t from 'tap'
import { Destructions } from '../../src/backup/log/destructions.js'
import { LogFolder } from '../../src/backup/log/log-folder.js'
import { replayInOrder } from '../../src/backup/log/ordered-replay.js'
import { fromUtf8, textKey, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import { entriesOf, type LoggedChange } from '../../src/logbackup/format/entries.js'
import { scopesMax } from '../../src/logbackup/format/log-file.js'
import { keyspaceRanges } from '../../src/meta/keyspaces.js'
import { storageOf } from '../../src/sim/disaster/backup.js'
import type { Bucket } from '../../src/sim/log-backup/bucket.js'
import { SimRandom } from '../../src/sim/random.js'
import { rounds } from '../long.js'
import { seed } from '../seed.js'
import { LogMaker } from './log-kit.js'

const baseTs = 1_000n as Ts
const toTs = 1_090n as Ts

t.test('the newest change of each key is written last, in any number of passes and after any interruption', async t => {
  const random = new SimRandom(seed, 'ordered replay')
  for (let round = 0; round < rounds(12, 200); round++) {
    const files = new Map<string, Uint8Array>()
    const maker = new LogMaker('', '1', baseTs, files)
    const changes = Array.from({ length: 100 }, (_, at): LoggedChange => {
      const key = encodeBytes(utf8(`x\0\0${random.pick(['\x01', '\x01', '\x02'])!}${random.below(12)}`))
      const commitTs = (baseTs + BigInt(at + 1)) as Ts
      const isDelete = random.chance(0.3)
      return { key, startTs: baseTs, commitTs, isDelete, value: utf8(isDelete ? '' : String(at)) }
    })
    const lateness = random.pick([5, 30, 200])!
    const arrived = changes
      .map((change, at) => ({ change, order: at + random.below(lateness) }))
      .sort((left, right) => left.order - right.order)
    while (arrived.length > 0)
      await maker.flush(
        1 + random.below(3),
        arrived.splice(0, 10).map(({ change }) => change),
      )
    maker.checkpoint((baseTs + 100n) as Ts)
    const log = new LogFolder(storageOf({ files } as Bucket), maker.name, logCodec)
    const { files: list } = await log.select((await log.readCheckpoint()).checkpoint!, baseTs, toTs)
    const apply = (rows: Map<string, string>, some: readonly LoggedChange[]): Map<string, string> =>
      some.reduce((all, { key, value }) => all.set(textKey(key), fromUtf8(value)), rows)
    const rows = new Map<string, string>()
    let savedTs = baseTs
    const replay = (writesLeft: number): Promise<number> =>
      replayInOrder({ log, files: list, baseTs: savedTs, toTs }, new Destructions([]), keyspaceRanges(1)[1], {
        limits: { bytes: 1, changes: 1, files: 1 },
        rememberedMax: random.pick([2, 5, 1_000])!,
        write: some => {
          apply(rows, some)
          return --writesLeft === 0 ? Promise.reject(new Error('killed')) : Promise.resolve()
        },
        onRound: ({ doneTs }) => Promise.resolve(void (savedTs = doneTs)),
      })
    if (round % 2 === 1) await replay(1 + random.below(15)).catch(String)
    await replay(Infinity)
    const wanted = changes.filter(({ key, commitTs }) => key[3] === 1 && commitTs <= toTs)
    t.strictSame([...rows].sort(), [...apply(new Map(), wanted)].sort())
    let writes = 0
    await replayInOrder({ log, files: list, baseTs, toTs }, new Destructions([]), keyspaceRanges(2)[1], {
      limits: { bytes: 1 << 20, changes: 13, files: 1 },
      write: () => Promise.resolve(void writes++),
      onRound: () => Promise.resolve(),
    })
    t.equal(writes, 1, 'only the wanted keys fill a round')
  }
})

/** Replays keyspace 1 of some flushes. @returns the rows that it wrote, and the entries of the parts that it opened */
async function costOf(flushes: readonly (readonly LoggedChange[])[], rememberedMax?: number) {
  const files = new Map<string, Uint8Array>()
  const maker = new LogMaker('', '1', baseTs, files)
  for (const changes of flushes) await maker.flush(1, changes)
  maker.checkpoint(toTs)
  let entries = 0
  const decompress: typeof logCodec.decompress = async (...args) => {
    const plain = await logCodec.decompress(...args)
    entries += [...entriesOf(plain)].length
    return plain
  }
  const log = new LogFolder(storageOf({ files } as Bucket), maker.name, { ...logCodec, decompress })
  const { files: list } = await log.select((await log.readCheckpoint()).checkpoint!, baseTs, toTs)
  const rows = await replayInOrder({ log, files: list, baseTs, toTs }, new Destructions([]), keyspaceRanges(1)[1], {
    limits: { bytes: 1 << 20, changes: 100, files: 1 },
    rememberedMax,
    write: () => Promise.resolve(),
    onRound: () => Promise.resolve(),
  })
  return { rows, entries }
}

const many = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at))
const changeOf = (keyspace: number, row: number, value = 'v'): LoggedChange => ({
  key: encodeBytes(utf8(`x\0\0${String.fromCharCode(keyspace)}${String(row).padStart(6, '0')}`)),
  startTs: baseTs,
  commitTs: toTs,
  isDelete: false,
  value: utf8(value),
})

t.test("a keyspace's replay decodes only its own changes", async t => {
  for (const size of [1, 10]) {
    // It has 1 % of each flush, between its neighbours.
    const mixed = many(2 * size, file => many(500, at => changeOf(at % 100 === 50 ? 1 : 2 * (at % 2), 500 * file + at)))
    t.same(await costOf(mixed), { rows: 10 * size, entries: 10 * size })
    const large = await costOf(
      many(10 * size, file => many(100, at => changeOf(1, 100 * file + at))),
      250,
    )
    t.equal(large.rows, 1_000 * size)
    t.ok(large.entries <= 2 * large.rows, `a transaction that needs several passes: ${large.entries} entries`)
  }
})

t.test('beyond the limit, the keyspaces of a flush share parts', async t => {
  const first = many(scopesMax, at => changeOf(at + 3, 0))
  // Only another keyspace has a long value, whose part is not opened.
  const shared = [changeOf(0, 0), changeOf(1, 0), changeOf(2, 0, 'v'.repeat(300))]
  t.same(await costOf([[...first, ...shared]]), { rows: 1, entries: 3 })
})
