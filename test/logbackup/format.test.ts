import t from 'tap'
import { fromHex, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ts } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import {
  checkMetaFile,
  dataPathOf,
  decodeCheckpoint,
  encodeCheckpoint,
  filesToReplay,
  nextMetaFile,
  prunableFiles,
  type MetaFile,
} from '../../src/logbackup/format/continuous.js'
import {
  changesOf,
  decodeCommitRecord,
  entriesOf,
  PartWriter,
  type LoggedChange,
} from '../../src/logbackup/format/entries.js'
import { LogFileWriter } from '../../src/logbackup/format/log-file.js'
import { decodeMetadata, encodeMetadata, openPart, readChanges } from '../../src/logbackup/format/metadata.js'

const scope = { id: 'a', regionId: 7, tableId: 9n, isMeta: false }
const put = (key: string, startTs: bigint, commitTs: bigint, value: Uint8Array): LoggedChange => ({
  key: encodeBytes(utf8(key)),
  startTs: ts(startTs),
  commitTs: ts(commitTs),
  isDelete: false,
  value,
})
const shown = (changes: Iterable<LoggedChange>): string[] =>
  [...changes].map(one => [toHex(one.key), one.startTs, one.commitTs, one.isDelete, toHex(one.value)].join())

await t.test("an entry has TiKV's encoding", async t => {
  const writer = new PartWriter()
  writer.addCommitRecord(put('k', 300n, 301n, utf8('v')))
  t.equal(toHex(writer.plain), '11000000' + '6b00000000000000f8' + 'fffffffffffffed2' + '06000000' + '50ac02760176')
  for (let bits = 0n; bits <= 64n; bits++) {
    for (const startTs of [(1n << bits) - 1n, (1n << bits) >> 1n]) {
      const one = new PartWriter()
      one.addCommitRecord(put('k', startTs, 1n, utf8('')))
      if (decodeCommitRecord([...entriesOf(one.plain)][0]!.value).startTs !== startTs) t.fail(`${startTs}`)
    }
  }
  t.match(decodeCommitRecord(fromHex('5005' + '6c000000000000000102')!), { type: 'put', shortValue: undefined })
  for (const record of ['', '58', '50', '5080', '50017605aa', `50${'ff'.repeat(9)}7f`])
    t.throws(() => decodeCommitRecord(fromHex(record)!), { code: 'damaged' }, record)
  t.throws(() => [...entriesOf(writer.plain.subarray(0, -1))], /cut off/)
})

await t.test('a file returns its changes, and any damage is found', async t => {
  const changes = [
    put('m', 20n, 25n, new Uint8Array(255).fill(1)),
    put('z', 10n, 30n, new Uint8Array(256).fill(2)),
    put('a', 21n, 22n, utf8('')),
    { ...put('b', 23n, 24n, utf8('')), isDelete: true },
  ]
  const writer = new LogFileWriter()
  for (const change of changes) writer.add(scope, change)
  const { bytes, group: sent } = await writer.seal(logCodec, ts(5n))
  const group = decodeMetadata(encodeMetadata({ fileGroups: [sent] })).fileGroups[0]!
  t.match(group.dataFilesInfo, [
    { cf: 'write', numberOfEntries: 4n, minTs: 22n, maxTs: 30n, minBeginTsInDefaultCf: 10n, tableId: 9n },
    { cf: 'default', numberOfEntries: 1n, minTs: 10n, maxTs: 10n },
  ])
  const [records] = group.dataFilesInfo
  t.same([records!.startKey[0], records!.endKey[0]], [0x61, 0x7a])
  t.same(shown(await readChanges(bytes, group, logCodec)), shown(changes))
  await t.rejects(readChanges(bytes.subarray(1), group, logCodec), { code: 'damaged' })
  for (let at = 0; at < bytes.length; at++) {
    const flipped = Uint8Array.from(bytes, (byte, index) => (index === at ? byte ^ 1 : byte))
    const read = await readChanges(flipped, group, logCodec).then(shown, () => shown(changes))
    if (read.join() !== shown(changes).join()) t.fail(`byte ${at}`)
  }
  const stored = bytes.subarray(0, Number(records!.rangeLength))
  const plain = await openPart(stored, records!, logCodec)
  t.throws(() => [...changesOf([plain], [])], /long value of the commit at 30 is missing/)
  const { length, sha256, compressionType } = records!
  await t.rejects(openPart(stored, { length, sha256, compressionType, fileEncryptionInfo: {} }, logCodec), /encrypted/)
  await t.rejects(openPart(stored, { length: 1n << 40n, sha256, compressionType }, logCodec), /the limit is/)
})

/** File n has the timestamps 10n to 10n + 9, and was written at the checkpoint 10n - 1. */
function chain(storeId: number, count: number): MetaFile[] {
  const files: MetaFile[] = []
  for (let n = 1n; n <= count; n++) {
    const bounds = { storeId, minTs: ts(10n * n), maxTs: ts(10n * n + 9n), checkpointTs: ts(10n * n - 1n) }
    files.push(nextMetaFile(files.at(-1), bounds, utf8(`${storeId} ${n}`), logCodec))
  }
  return files
}

await t.test('a listing shows every missing file that a restore needs', async t => {
  const one = chain(1, 5)
  const two = chain(2, 5)
  const checkpoint = { clusterId: '1', fromTs: ts(1n), checkpointTs: ts(59n), heads: [one[4]!.name, two[4]!.name] }
  const orphan = nextMetaFile(one[1], one[2]!, utf8('orphan'), logCodec)
  const names = [...one, ...two, orphan].map(({ name }) => name)
  t.same(filesToReplay(checkpoint, names, ts(1n), ts(59n)), { files: [...one, ...two], missing: [] })
  t.same(filesToReplay(checkpoint, names, ts(29n), ts(45n)).files, [...one.slice(2, 4), ...two.slice(2, 4)])
  const missingWithout = (lost: readonly MetaFile[], baseTs: bigint, toTs: bigint): number =>
    filesToReplay(
      checkpoint,
      names.filter(name => !lost.some(file => file.name === name)),
      ts(baseTs),
      ts(toTs),
    ).missing.length
  for (const file of one) t.equal(missingWithout([file], 1n, 59n), 1, `file ${file.sequence}`)
  t.not(missingWithout(two, 1n, 59n), 0, 'all files of a store')
  t.equal(missingWithout([two[3]!], 1n, 29n), 0, 'a later file does not affect an earlier point')
  t.equal(missingWithout([two[0]!], 19n, 59n), 0, 'nor does a file before the base')

  // A copy of the cluster has continued the first chain after its second file.
  const branch = [nextMetaFile(one[1], one[2]!, utf8('copy 3'), logCodec)]
  for (const n of [3, 4]) branch.push(nextMetaFile(branch.at(-1), one[n]!, utf8(`copy ${n}`), logCodec))
  const forked = [...branch.map(({ name }) => name), ...names]
  for (const listing of [forked, [...forked].reverse()])
    for (const [toTs, count] of [
      [29n, 2],
      [35n, 3],
      [45n, 4],
      [59n, 5],
    ] as const)
      t.same(filesToReplay(checkpoint, listing, ts(1n), ts(toTs)).files, [
        ...one.slice(0, count),
        ...two.slice(0, count),
      ])

  const data = [...one, ...two].map(file => dataPathOf(file.storeId, file.sequence, 'a1').slice('data/'.length))
  const pruned = prunableFiles(checkpoint, names, data, ts(35n))
  t.equal(pruned.length, 8)
  const left = names.filter(name => !pruned.includes(`meta/${name}`))
  t.same(filesToReplay(checkpoint, left, ts(35n), ts(59n)), { files: [...one.slice(2), ...two.slice(2)], missing: [] })
  for (const away of [two, two.slice(2), two.slice(2, 3)]) {
    const copied = names.filter(name => !away.some(file => file.name === name))
    t.same(
      prunableFiles(checkpoint, copied, data, ts(35n)).filter(path => path.includes('/2-')),
      [],
      'no proof',
    )
  }
  const unpublished = dataPathOf(1, 6, 'a1')
  t.notOk(prunableFiles(checkpoint, names, [unpublished.slice(5)], ts(59n)).includes(unpublished))
  t.same(filesToReplay(checkpoint, [], ts(59n), ts(59n)), { files: [], missing: [] })

  t.throws(() => checkMetaFile(one[0]!, utf8('1 2'), logCodec), /checksum/)
  const document = encodeCheckpoint(checkpoint, logCodec)
  t.same(decodeCheckpoint(document, logCodec), checkpoint)
  t.throws(() => decodeCheckpoint(utf8(Buffer.from(document).toString().replace('59', '58')), logCodec), /checksum/)
})
