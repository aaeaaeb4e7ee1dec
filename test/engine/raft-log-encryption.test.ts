// The encrypted Raft log. Node's AES and the layout in native/LAYOUT.md are the second reader.
import { createDecipheriv } from 'node:crypto'
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { logIndex, term } from '../../src/common/ids.js'
import { LogStateKind } from '../../src/engine/api.js'
import { plaintextKey, type KeyRing } from '../../src/engine/key-ring.js'
import { openNativeRaftLog, type NativeRaftLog } from '../../src/engine/native-raft-log.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { rounds } from '../long.js'
import { seed } from '../seed.js'
import { describeLog, durable, entry, key, region, temporaryFolder } from './helpers.js'
import { copyLog, groupHeaderBytes, groupsOf, segmentFiles } from './log-files.js'
import { testKey, testRing } from './test-keys.js'
import { seededRandom } from '../raft/random.js'

const openMark = 1
const cipherMark = 16
const recordHeaderBytes = 40
const marker = 'a value of a client'
const folder = temporaryFolder()
t.teardown(folder.remove)
const segmentBytes = 8 << 10
const tornBytes = 104
const open = (dir: string, keys?: KeyRing): NativeRaftLog =>
  openNativeRaftLog({ dir, keys, segmentBytes, idleMarkMs: 0, cacheBytesMax: 0 })

let written = 0
/** Appends an entry and a state record that no other has, and keeps the region's last few entries. */
function append(log: NativeRaftLog, id: number, bytes = 500, kept = 3): Promise<void> {
  const { lastIndex = 0, truncatedIndex = 0 } = log.region(region(id)) ?? {}
  return durable(log, batch => {
    batch.entries(region(id), [entry(lastIndex + 1, 1, `${marker} ${++written}`.padEnd(bytes, '.'))])
    batch.state(region(id), LogStateKind.Region, key(`${marker} ${++written}`))
    if (lastIndex - kept > truncatedIndex) batch.compact(region(id), logIndex(lastIndex - kept), term(1))
  })
}

/** An open log may rename a segment between the listing and the read. The search then starts again. */
function hasPlaintext(dir: string): boolean {
  const names = readdirSync(dir)
  try {
    return names.some(name => readFileSync(join(dir, name)).includes(marker))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return hasPlaintext(dir)
    throw error
  }
}
const versionOf = (dir: string): number => readFileSync(join(dir, 'SECRET-KEY.seg')).readUInt32LE(8)
const rewritten = (log: NativeRaftLog): Promise<true> =>
  waitFor('the rewrite', patienceMs, () => log.rewriteOutdated() === undefined || undefined, 1)

/** Decrypts each payload of a closed log. A position in a keystream is its key, its counter block and the byte in that. */
function* payloadsOf(
  dir: string,
): Generator<{ readonly keyId: number; readonly position: bigint; readonly plain: Buffer }> {
  let run: { readonly keyId: number; readonly iv: Buffer } | undefined
  for (const { file, offset, flags, bytes } of groupsOf(dir)) {
    const segment = readFileSync(join(dir, file))
    const body = offset + groupHeaderBytes
    if (offset === 0 || flags === openMark) run = undefined
    if (flags === cipherMark) run = { keyId: segment.readUInt32LE(body), iv: segment.subarray(body + 8, body + 24) }
    if (flags === cipherMark || bytes === groupHeaderBytes) continue
    const { keyId, iv } = run!
    const plain = createDecipheriv(`aes-${8 * testKey(keyId).length}-ctr`, testKey(keyId), iv).update(segment)
    for (let at = body; at < offset + bytes;) {
      const from = at + recordHeaderBytes
      const size = segment.readUInt32LE(at + 4)
      if (size > 0)
        yield {
          keyId,
          position: 16n * BigInt(`0x${iv.toString('hex')}`) + BigInt(from),
          plain: plain.subarray(from, from + size),
        }
      at = from + 8 * Math.ceil(size / 8)
    }
  }
}

await t.test(
  'no position of a keystream covers two plaintexts, across torn tails, copies and recycled segments',
  async t => {
    const random = seededRandom(seed)
    const covered = new Map<string, { readonly keyId: number; readonly position: bigint; readonly plain: Buffer }>()
    const offsets = new Map<string, Set<string>>()
    let dir = join(folder.path, 'life-0')
    let zeroBytes = 0
    let newestSegment = 0
    for (let life = 1; life <= rounds(30, 300); life++) {
      // Every third life runs twice from the same files, as a copied folder does.
      const twin = `${dir}-twin`
      const next = join(folder.path, `life-${life}`)
      const hasTwin = life % 3 === 0
      if (hasTwin) cpSync(dir, twin, { recursive: true })
      for (const one of hasTwin ? [twin, dir] : [dir]) {
        const keys = testRing(2, 1)
        const log = open(one, keys)
        for (let count = 1 + random.below(40); count > 0; count--) {
          if (random.below(20) === 0) keys.use(1 + random.below(2))
          await append(log, 1 + random.below(2), 30 + random.below(900))
        }
        // This batch makes no record obsolete, so no segment is freed because of it, and a crash may tear it.
        const next = (log.region(region(1))?.lastIndex ?? 0) + 1
        await durable(log, batch =>
          batch.entries(region(1), [entry(next, 1, `${marker} ${++written}`.padEnd(tornBytes, '.'))]),
        )
        zeroBytes += log.stats().zeroBytes
        await log.close()
        for (const payload of payloadsOf(one)) {
          if (!payload.plain.toString().startsWith(marker)) t.fail(`a payload does not decrypt in life ${life}`)
          covered.set(`${payload.keyId} ${payload.position} ${payload.plain.toString()}`, payload)
        }
        for (const { file, offset, incarnation } of groupsOf(one).filter(({ records }) => records > 0))
          offsets.set(
            `${file} ${offset >> 9}`,
            (offsets.get(`${file} ${offset >> 9}`) ?? new Set<string>()).add(`${incarnation}`),
          )
      }
      // A crash tears the last batch, whose place the next life writes again.
      cpSync(dir, next, { recursive: true })
      const groups = groupsOf(next)
      const torn = groups.findLast(({ records }) => records > 0)!
      newestSegment = torn.segment
      if (
        torn.bodyBytes === recordHeaderBytes + tornBytes &&
        torn.file === groups.at(-1)!.file &&
        torn.offset > segmentBytes / 2
      )
        writeFileSync(join(next, torn.file), readFileSync(join(next, torn.file)).fill(0, torn.offset + 70))
      dir = next
    }
    const sorted = [...covered.values()].sort(
      (left, right) => left.keyId - right.keyId || (left.position < right.position ? -1 : 1),
    )
    const overlaps = sorted.filter(({ keyId, position, plain }, at) => {
      const after = sorted[at + 1]
      return after?.keyId === keyId && after.position < position + BigInt(plain.length)
    })
    t.same(overlaps, [])
    t.ok(sorted.length > 500, `${sorted.length} payloads`)
    t.ok(
      [...offsets.values()].some(lives => lives.size > 1),
      'sectors were written by several lives',
    )
    t.ok(zeroBytes < newestSegment * segmentBytes, `${newestSegment} segments needed ${zeroBytes} bytes of new files`)
    t.notOk(hasPlaintext(dir))
  },
)

await t.test(
  'encryption is turned on, rotated and turned off, and plaintext is reported while any file has it',
  async t => {
    const dir = join(folder.path, 'turned')
    let log = open(dir)
    await append(log, 1)
    for (let count = 0; count < 80; count++) await append(log, 2)
    await waitFor('a spare', patienceMs, () => readdirSync(dir).some(name => name.startsWith('spare')) || undefined)
    await log.close()

    const keys = testRing(2, 1)
    log = open(dir, keys)
    await append(log, 2)
    let contents = describeLog(log)
    t.same([versionOf(dir), hasPlaintext(dir), [...log.bytesByKey().keys()]], [3, true, [plaintextKey, 1]])
    await waitFor(
      'a report of no plaintext',
      patienceMs,
      () => (log.rewriteOutdated(), !log.bytesByKey().has(plaintextKey) || undefined),
      1,
    )
    await log.close()
    t.notOk(hasPlaintext(dir))

    log = open(dir, keys)
    t.equal(describeLog(log), contents)
    keys.use(2)
    await append(log, 2)
    contents = describeLog(log)
    t.same([...log.bytesByKey().keys()], [1, 2])
    await rewritten(log)
    t.same([[...log.bytesByKey().keys()], describeLog(log), log.space.isRewriting], [[2], contents, undefined])
    await log.close()

    const decrypting = testRing(2, plaintextKey)
    decrypting.remove(1)
    log = open(dir, decrypting)
    await append(log, 2)
    contents = describeLog(log)
    await log.close()
    log = open(dir, decrypting)
    t.equal(describeLog(log), contents, 'plaintext follows ciphertext in one segment')
    await rewritten(log)
    await log.close()
    t.equal(versionOf(dir), 3)
    log = open(dir)
    t.same([describeLog(log), versionOf(dir)], [contents, 2], 'without keys, older releases can open it again')
    await log.close()
  },
)

await t.test('a recycled file that a crash left as the next segment loses its plaintext', async t => {
  const dir = join(folder.path, 'leftover')
  let log = open(dir)
  await append(log, 1)
  await log.close()
  writeFileSync(join(dir, '0000000002.seg'), Buffer.alloc(segmentBytes, marker))
  log = open(dir, testRing(1))
  await rewritten(log)
  await log.close()
  t.notOk(hasPlaintext(dir))
})

await t.test('a torn first page of the first encrypted segment is no damage', async t => {
  const dir = join(folder.path, 'first')
  const copy = join(folder.path, 'first-copy')
  let log = open(dir)
  await append(log, 1)
  const contents = describeLog(log)
  await log.close()
  log = open(dir, testRing(1))
  await append(log, 1)
  copyLog(dir, copy)
  await log.close()
  const last = join(copy, segmentFiles(copy).at(-1)!)
  writeFileSync(last, readFileSync(last).fill(0, 0, groupHeaderBytes))
  log = open(copy, testRing(1))
  t.equal(describeLog(log), contents)
  await log.close()
})

await t.test('a log too long to move asks for its truncation', async t => {
  const dir = join(folder.path, 'long')
  const keys = testRing(2, 1)
  const log = openNativeRaftLog({ dir, keys })
  await append(log, 1, 33 << 20)
  keys.use(2)
  for (let step = 0; step < 3; step++) {
    t.equal(log.rewriteOutdated(), 0)
    await durable(log, () => {})
  }
  t.equal(log.space.isRewriting, true)
  await durable(log, batch => batch.compact(region(1), logIndex(1), term(1)))
  await rewritten(log)
  t.same([...log.bytesByKey().keys()], [2])
  await log.close()
})

await t.test('a missing key is no damage, and changes nothing; a damaged cipher mark is damage', async t => {
  const dir = join(folder.path, 'missing')
  const log = open(dir, testRing(2))
  await append(log, 1)
  await log.close()
  const files = (): Buffer[] => readdirSync(dir).map(name => readFileSync(join(dir, name)))
  const before = files()
  for (const keys of [undefined, testRing(1)])
    t.throws(() => open(dir, keys), { code: 'io', message: /^data key 000000000002 is missing for .*0000000001\.seg/ })
  t.same(files(), before)
  const mark = groupsOf(dir).find(({ flags }) => flags === cipherMark)!
  const intact = readFileSync(join(dir, mark.file))
  for (let at = mark.offset + groupHeaderBytes; at < mark.offset + mark.bytes; at++) {
    writeFileSync(join(dir, mark.file), Buffer.from(intact).fill(intact[at]! ^ 1, at, at + 1))
    t.throws(() => open(dir, testRing(2)), { code: 'corruption', everyRegion: true })
  }
})
