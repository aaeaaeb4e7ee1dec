// The workload of concurrent-maintenance.test.ts. Arguments: folder, scenario, rounds. Sends one message for each finished round.
import assert from 'node:assert/strict'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { flushed, ingested, key, nextTurn, text } from './helpers.js'
import { seededRandom } from '../raft/random.js'

const [folder, scenario, count] = process.argv.slice(2) as [string, string, string]

/** Large enough to be ingested as a file. */
function rows(cf: Cf, value: string): Uint8Array {
  const batch = new BatchWriter()
  for (let i = 100; i < 250; i++) batch.put(cf, key(`row${i}`), key(value.padEnd(1_000)))
  return batch.finish()
}

const drop = (engine: RocksEngine, cf: Cf): void => engine.dropFiles(cf, key('a'), key('z'))

async function writeFile(engine: RocksEngine, cf: Cf): Promise<void> {
  engine.write(rows(cf, 'old'))
  await flushed(engine)
}

const scenarios: Record<string, (engine: RocksEngine, round: number) => Promise<void>> = {
  /** Drops a file of level 0 while a manual compaction picks it. */
  async manual(engine) {
    await writeFile(engine, Cf.Default)
    engine.compact(Cf.Default, emptyBytes, emptyBytes)
    do {
      drop(engine, Cf.Default)
      await nextTurn()
    } while (engine.get(Cf.Default, key('row100')) !== undefined)
  },
  /** Drops files of level 0 while a flush adds the fourth, which starts a compaction of the lock column family. */
  async automatic(engine, round) {
    for (let i = 0; i < 3; i++) await writeFile(engine, Cf.Lock)
    const flush = writeFile(engine, Cf.Lock)
    for (let i = 0; i < (round * 20) % 800; i++) await nextTurn()
    drop(engine, Cf.Lock)
    await flush
    // Automatic compactions must still run afterwards.
    for (let i = 0; i < 4; i++) await writeFile(engine, Cf.Lock)
    while (readdirSync(join(folder, String(round))).filter(name => name.endsWith('.sst')).length > 4) await sleep(1)
  },
  /** Starts operations in random order. The round is the seed. */
  async mixed(engine, round) {
    const random = seededRandom(round)
    const pending: Promise<void>[] = []
    const operations: ((cf: Cf) => unknown)[] = [
      cf => engine.compact(cf, emptyBytes, emptyBytes),
      cf => drop(engine, cf),
      cf => pending.push(writeFile(engine, cf)),
      cf => pending.push(ingested(engine, [rows(cf, 'ingested')])),
    ]
    for (let i = 0; i < 12; i++) {
      operations[random.below(operations.length)]!(random.below(2) === 0 ? Cf.Default : Cf.Lock)
      if (random.below(3) === 0) await pending.shift()
    }
    await Promise.all(pending)
  },
}

for (let round = 0; round < Number(count); round++) {
  const path = join(folder, String(round))
  const engine = openRocksEngine({ path })
  await scenarios[scenario]!(engine, round)
  engine.write(rows(Cf.Default, 'old'))
  await ingested(engine, [rows(Cf.Default, 'new')])
  assert.equal(text(engine.get(Cf.Default, key('row100')))?.trimEnd(), 'new')
  assert.deepEqual(engine.damages(), [])
  engine.compact(Cf.Default, emptyBytes, emptyBytes)
  await engine.close()
  rmSync(path, { recursive: true })
  await new Promise(resolve => process.send!(round, resolve))
}
