import type { Rows } from '../executors/executor.js'
import { HeldValues } from '../executors/held-values.js'
import { TaskMemory, newContext } from '../executors/memory.js'
import { firstRows } from '../expr/vector.js'
import type { Scan } from '../plan/scan.js'
import type { Task, TaskEnvironment } from '../plan/task.js'
import { MessageWriter } from '../tipb/message-writer.js'
import { selectSession, type Host } from '../types/context.js'

/** Summarizes all rows of a scan in one message. */
export interface Collector {
  readonly scan: Scan
  add(rows: Rows): void
  write(out: MessageWriter): void
}

export interface Resources {
  readonly held: HeldValues
  readonly host: Host
}

/** Times are read in UTC, which is how statistics store them. */
export function* collect(environment: TaskEnvironment, create: (resources: Resources) => Collector): Task {
  const memory = new TaskMemory(environment.memoryBytesMax)
  const context = newContext(selectSession, environment, memory)
  const collector = create({ held: new HeldValues(memory), host: context.host })
  const source = environment.openSource(collector.scan, context)
  // Hashing is slow per row, so small batches keep the time slices short.
  const batchRows = Math.ceil(environment.limits.batchRows / 4)
  for (let batch; (batch = source.next(batchRows)) !== undefined; memory.startBatch()) {
    context.host.checkpoint()
    if (batch.count > 0) collector.add({ batch, selection: firstRows(batch.count) })
    yield
  }
  const out = new MessageWriter()
  collector.write(out)
  return { data: out.finish(), isComplete: true, isCacheable: false }
}

/** @returns a function that gives uniform numbers from 0 up to 1 */
export function randomNumbers(host: Host): () => number {
  let words = new Uint32Array(0)
  let at = 0
  return () => {
    if (at === words.length) [words, at] = [new Uint32Array(new Uint8Array(host.randomBytes(4096)).buffer), 0]
    return (words[at++]! * 2 ** 21 + (words[at++]! >>> 11)) / 2 ** 53
  }
}
