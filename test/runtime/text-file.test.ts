import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { isPrivateMode } from '../../src/runtime/files/secret-mode.js'
import { readLines, readText, streamLines, type TextLine } from '../../src/runtime/files/text-file.js'
import { folder } from '../cli/kit.js'

const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le')

/** Streams these chunks as standard input. */
function linesFrom(t: Test, chunks: Iterable<Buffer>): Promise<TextLine[]> {
  t.intercept(process, 'stdin', { value: Readable.from(chunks) })
  return Readable.from(streamLines('-')).toArray()
}

t.test('every encoding and line ending gives the same lines, however the bytes are chunked', async t => {
  const lines = ['Zürich', '', '東京 🗻\u2028\ufffd', 'x']
  const expected = lines.map((line, at) => ({ number: at + 1, text: line }))
  const path = join(folder(t), 'input')
  for (const text of ['\n', '\r\n', '\r'].flatMap(end => [lines.join(end), lines.join(end) + end])) {
    for (const bytes of [Buffer.from(text), Buffer.from(`\ufeff${text}`), utf16(text), utf16(text).swap16()]) {
      writeFileSync(path, bytes)
      const results = [readLines(path)]
      for (const size of [1, 2, 3, 1_000]) {
        const count = Math.ceil(bytes.length / size)
        const chunks = Array.from({ length: count }, (_, at) => bytes.subarray(at * size, (at + 1) * size))
        results.push(await linesFrom(t, chunks))
      }
      t.strictSame(results, [expected, expected, expected, expected, expected])
    }
  }
})

t.test('a line arrives without waiting for more input, and a reader that stops closes the input', async t => {
  const input = new PassThrough()
  t.intercept(process, 'stdin', { value: input })
  input.write('a\n')
  const lines = streamLines('-')
  t.strictSame((await lines.next()).value, { number: 1, text: 'a' })
  await lines.return(undefined)
  t.ok(input.destroyed)
})

t.test('a slow reader gets every line of a long file', async t => {
  const path = join(folder(t), 'input')
  writeFileSync(path, `${'x'.repeat(50)}\n`.repeat(5_000))
  let count = 0
  for await (const { number } of streamLines(path)) count = await setImmediate(number)
  t.equal(count, 5_000)
})

t.test('an invalid unit of UTF-16 marks only its line', async t => {
  const lines = await linesFrom(t, [utf16('# \ud83d\na = 1\nbc').subarray(0, -1)])
  t.strictSame(
    lines.map(({ mistake }) => mistake !== undefined),
    [true, false, true],
  )
})

t.test('a stream fails on a missing file and on an endless line', async t => {
  await t.rejects(streamLines(join(folder(t), 'absent')).next(), { message: /absent cannot be read/ })
  const endless = new Array<Buffer>(65).fill(Buffer.alloc(1 << 20, 'x'))
  await t.rejects(linesFrom(t, endless), { message: /longer than the limit of 67108864 bytes/ })
})

t.test('an error names the file, the line and the cause', async t => {
  const dir = folder(t)
  const read = (bytes: Buffer) => (): string => {
    writeFileSync(join(dir, 'input'), bytes)
    return readText(join(dir, 'input'))
  }
  t.throws(read(Buffer.from('a\nZürich\n', 'latin1')), /input:2: .*not valid UTF-8.*Windows-1252/)
  t.throws(read(Buffer.from('a = 1', 'utf16le')), /input:1: .*UTF-16 without a byte order mark/)
  t.throws(read(Buffer.from('fffe000061000000', 'hex')), /UTF-32/)
  t.throws(read(Buffer.from('\na', 'utf16le')), /input:1: .*UTF-16 without a byte order mark/)
  t.throws(read(utf16('a\nbc').subarray(0, -1)), /input:2: the line is not valid UTF-16/)
  t.equal(read(Buffer.from('\ufffd'))(), '\ufffd', 'a replacement character that is really there is text')
  t.throws(() => readText(join(dir, 'absent')), /absent cannot be read: there is no such file/)
  t.throws(() => readText(dir), /it is a directory/)
})

t.test('a secret may be readable by its group only if root owns it', async t => {
  const accepted = [
    [0o600, 1_000, 1_000],
    [0o440, 0, 999],
    [0o640, 0, 999],
    [0o440, 0, 0],
  ] as const
  const refused = [
    [0o440, 1_000, 999],
    [0o444, 0, 999],
    [0o460, 0, 999],
    [0o640, 0, 0],
  ] as const
  for (const [mode, uid, gid] of accepted) t.ok(isPrivateMode({ mode, uid, gid }), `${mode.toString(8)} ${uid}:${gid}`)
  for (const [mode, uid, gid] of refused)
    t.notOk(isPrivateMode({ mode, uid, gid }), `${mode.toString(8)} ${uid}:${gid}`)
})
