// kill -9 at random during writes, 300 times: what was called durable is there, and what is there is a prefix.
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { logIndex, regionId } from '../../src/common/ids.js'
import { Cf, type RaftLog } from '../../src/engine/api.js'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { rounds } from '../long.js'
import { temporaryFolder, text } from './helpers.js'
import { dataOf, entriesOf, keysFor, lastOf, regionCount } from './log-child.js'
import { seededRandom } from '../raft/random.js'

const kills = rounds(12, 300)
const kinds = ['plain', 'plain', 'encrypted']
const lanes = kinds.length
const child = fileURLToPath(new URL('./log-child.js', import.meta.url))

/** Runs the child until `ms` after it is open and has called `durables` batches durable, kills it. @returns the highest n it called durable and flushed */
function killOne(
  dir: string,
  ms: number,
  durables: number,
): Promise<{ durable: number; flushed: number; opened: boolean; errors: string }> {
  return new Promise(resolve => {
    const running = spawn(process.execPath, [child, dir], { stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    let errors = ''
    let timer: NodeJS.Timeout | undefined
    running.stderr.on('data', (chunk: Buffer) => {
      errors += chunk.toString()
    })
    running.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString()
      if (output.split('durable').length > durables) timer ??= setTimeout(() => running.kill('SIGKILL'), ms)
    })
    running.on('close', () => {
      const last = (word: string): number =>
        Math.max(0, ...[...output.matchAll(new RegExp(`^${word} (\\d+)$`, 'gm'))].map(match => Number(match[1])))
      resolve({ durable: last('durable'), flushed: last('flushed'), opened: output.startsWith('open'), errors })
    })
  })
}

/** @returns what is wrong with the log, or undefined: every region's tail must be the one that batches 1..n make. */
function wrongLog(log: RaftLog): string | undefined {
  const n = lastOf(log)
  for (let r = 0; r < regionCount; r++) {
    const known = log.region(regionId(1 + r))
    if (known === undefined) continue
    const expected: string[] = []
    for (let m = n; m > 0 && expected.length < known.lastIndex - known.truncatedIndex; m--) {
      if (m % regionCount !== r) continue
      for (let i = entriesOf(m) - 1; i >= 0; i--) expected.push(dataOf(m, i).toString())
    }
    const low = known.truncatedIndex + 1
    if (low > known.lastIndex) continue
    const found = log.entries(known.regionId, logIndex(low), logIndex(known.lastIndex + 1), Infinity)
    const wrong = found.findIndex((entry, i) => text(entry.data) !== expected[found.length - 1 - i])
    if (wrong < 0) continue
    return `region ${known.regionId} index ${low + wrong} at n=${n}: ${text(found[wrong]!.data)?.slice(0, 20)}`
  }
  return undefined
}

async function lane(t: Test, seed: number, kind: string): Promise<void> {
  const random = seededRandom(seed)
  const folder = temporaryFolder()
  const dir = join(folder.path, kind)
  const keys = keysFor(dir)
  let durable = 0
  let flushed = 0
  for (let round = 0; round < kills / lanes && t.passing(); round++) {
    // Every other life gets somewhere, however slow the disk is.
    const reported = await killOne(dir, random.below(40), (round % 2) * 3)
    const name = `seed ${seed} round ${round}`
    if (!reported.opened || reported.errors !== '') t.fail(`${name}: ${reported.errors}`)
    durable = Math.max(durable, reported.durable)
    flushed = Math.max(flushed, reported.flushed)
    const log = openNativeRaftLog({ dir: join(dir, 'log'), segmentBytes: 32 << 10, cacheBytesMax: 0, keys })
    if (lastOf(log) < durable) t.fail(`${name}: log ends at ${lastOf(log)}, ${durable} was durable`)
    const wrong = wrongLog(log)
    if (wrong !== undefined) t.fail(`${name}: ${wrong}`)
    await log.close()
    const engine = openRocksEngine({ path: join(dir, 'db'), keys })
    const counts = [Cf.Default, Cf.Lock, Cf.Write, Cf.Raft].map(cf =>
      Number(text(engine.get(cf, Buffer.from('n'))) ?? 0),
    )
    if (new Set(counts).size !== 1) t.fail(`${name}: families disagree: ${counts.join()}`)
    if (counts[0]! < flushed) t.fail(`${name}: engine ends at ${counts[0]}, ${flushed} was flushed`)
    const newest = text(engine.get(Cf.Default, Buffer.from(`k${counts[0]! % 100}`))) ?? '0'
    if (Number.parseInt(newest, 10) !== counts[0]) t.fail(`${name}: half a batch at ${counts[0]}: ${newest}`)
    for (let k = 0; k < 100; k++) {
      const value = Number.parseInt(text(engine.get(Cf.Default, Buffer.from(`k${k}`))) ?? '0', 10)
      // The child goes on from the larger of both counts, so numbers the engine lost may be skipped for good.
      if (value > counts[0]! || (value % 100 !== k && value !== 0)) t.fail(`${name}: k${k} is ${value} at ${counts[0]}`)
    }
    await engine.close()
  }
  t.ok(durable > kills / lanes, `seed ${seed}: ${durable} batches were durable, ${flushed} flushed`)
  folder.remove()
}

void t.test(`${kills} kills lose nothing that was durable`, async t => {
  await Promise.all(kinds.map((kind, i) => lane(t, 100 + i, kind)))
})
