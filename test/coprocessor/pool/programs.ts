/** Tasks that behave, or misbehave, on request. A worker loads this module in place of the real plans. */
import { TaskMemory } from '../../../src/coprocessor/executors/memory.js'
import type { Task, TaskEnvironment } from '../../../src/coprocessor/plan/task.js'
import type { WorkerLimits } from '../../../src/coprocessor/pool/limits.js'
import type { Programs } from '../../../src/coprocessor/pool/programs.js'
import { SnapshotReader } from '../../../src/coprocessor/scan/snapshot-reader.js'
import { DecodedCache } from '../../../src/coprocessor/tipb/decoded-cache.js'
import { Context, selectSession } from '../../../src/coprocessor/types/context.js'

export const TestProgram = {
  count: 1,
  yieldForever: 2,
  spin: 3,
  exit: 4,
  throw: 5,
  hang: 6,
  large: 7,
  reads: 8,
  decodes: 9,
} as const

/** The batches that this thread has read from the engine. */
let engineReads = 0
const { prototype } = SnapshotReader
const read = Reflect.get(prototype, 'read')
prototype.read = function (...args) {
  engineReads++
  return read.apply(this, args)
}

function* run(
  type: number,
  _bytes: Uint8Array,
  { openSource, host, pagingSize, memoryBytesMax }: TaskEnvironment,
): Task {
  if (type === TestProgram.exit) process.exit(1)
  if (type === TestProgram.throw) throw new TypeError('a bug')
  if (type === TestProgram.large) new TaskMemory(memoryBytesMax, { batchRows: 1, bytes: 8 << 20 })
  while (type === TestProgram.spin || type === TestProgram.hang) if (type === TestProgram.spin) host.checkpoint()
  while (type === TestProgram.yieldForever) {
    host.checkpoint()
    yield
  }
  const source = openSource({ kind: 'pairs' }, new Context(selectSession, { ...host, allocate: () => undefined }))
  const readsBefore = engineReads
  let rows = 0
  for (;;) {
    const batch = source.next(pagingSize || 1_024)
    rows += batch?.count ?? 0
    if (batch === undefined || (pagingSize > 0 && rows >= pagingSize)) {
      const count = type === TestProgram.reads ? engineReads - readsBefore : rows
      return { data: new TextEncoder().encode(String(count)), isComplete: batch === undefined, isCacheable: true }
    }
    yield
  }
}

export function createPrograms(limits: WorkerLimits): Programs {
  /** Responds with how often a message is decoded that is needed twice. */
  function* countDecodes(): Task {
    const cache = new DecodedCache<number>(limits)
    let decodes = 0
    for (let round = 0; round < 2; round++) cache.get(Buffer.from('plan'), () => ++decodes)
    yield
    return { data: new TextEncoder().encode(String(decodes)), isComplete: true, isCacheable: false }
  }
  return { tipb: (type, ...rest) => (type === TestProgram.decodes ? countDecodes() : run(type, ...rest)), query: run }
}
