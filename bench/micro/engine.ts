// What one call into the storage costs.
import { join } from 'node:path'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { newFolder } from '../harness/bench.js'
import type { MicroCase, MicroSuite } from './suite.js'

const rows = 200_000
const valueBytes = 256
const value = Buffer.alloc(valueBytes, 7)
const keyOf = (i: number): Buffer => Buffer.from(`user${String((i * 2_654_435_761) % 4_294_967_296).padStart(12, '0')}`)

function fill(engine: RocksEngine): Promise<void> {
  for (let i = 0; i < rows; i += 1000) {
    const batch = new BatchWriter()
    for (let j = i; j < i + 1000; j++) batch.put(Cf.Default, keyOf(j), value)
    engine.write(batch.finish())
  }
  return new Promise(resolve => engine.flush(resolve))
}

function engineCases(engine: RocksEngine): MicroCase[] {
  let next = 0
  const random = (): Buffer => keyOf((next = (next * 1_103_515_245 + 12_345) % rows))
  const put = (count: number) => (): void => {
    const batch = new BatchWriter()
    for (let i = 0; i < count; i++) batch.put(Cf.Default, random(), value)
    engine.write(batch.finish())
  }
  const many = (count: number) => (): void => {
    engine.multiGet(Cf.Default, Array.from({ length: count }, random), 1e9)
  }
  const scan = (count: number, reverse: boolean) => (): void => {
    engine.scan({
      cf: Cf.Default,
      start: reverse ? Buffer.alloc(0) : random(),
      end: reverse ? random() : Buffer.alloc(0),
      rowsMax: count,
      bytesMax: 1e9,
      reverse,
    })
  }
  const hot = keyOf(1)
  return [
    { name: 'get, random', operations: 1, run: () => engine.get(Cf.Default, random()) },
    { name: 'get, random, caches only', operations: 1, run: () => engine.tryGet(Cf.Default, random()) },
    { name: 'get, one hot key, caches only', operations: 1, run: () => engine.tryGet(Cf.Default, hot) },
    { name: 'get, one hot key', operations: 1, run: () => engine.get(Cf.Default, hot) },
    { name: 'multiGet 16, per key', operations: 16, run: many(16) },
    { name: 'multiGet 64, per key', operations: 64, run: many(64) },
    { name: 'scan 100, per row', operations: 100, run: scan(100, false) },
    { name: 'scan 1000, per row', operations: 1000, run: scan(1000, false) },
    { name: 'scan 1000 reverse, per row', operations: 1000, run: scan(1000, true) },
    { name: 'batch of 1 put', operations: 1, run: put(1) },
    { name: 'batch of 16 puts, per put', operations: 16, run: put(16) },
    { name: 'batch of 64 puts, per put', operations: 64, run: put(64) },
  ]
}

export const engine: MicroSuite = async bench => {
  const opened = openRocksEngine({ path: join(newFolder(bench, 'engine'), 'db') })
  bench.teardown(() => opened.close())
  await fill(opened)
  return engineCases(opened)
}
