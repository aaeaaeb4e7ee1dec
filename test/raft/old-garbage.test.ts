// With many groups, each waits long for its next write. Whatever it allocates and keeps meanwhile reaches V8's old generation.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import t from 'tap'

const moduleOf = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href)

/** Runs `body` in a process whose young generation is small, and that has no full collection unless it calls `gc`. */
async function measure(body: string): Promise<number> {
  const program = `
    import { getHeapSpaceStatistics } from 'node:v8'
    const oldBytes = () => getHeapSpaceStatistics().find(space => space.space_name === 'old_space').space_used_size
    ${body}`
  const flags = ['--expose-gc', '--initial-old-space-size=1024', '--max-semi-space-size=1', '--input-type=module']
  return Math.round(Number((await promisify(execFile)(process.execPath, [...flags, '-e', program])).stdout))
}

/** Groups of three nodes with asynchronous writes. Their logs keep no entries, because all are empty and of term 1. */
const groupsProgram = (take: string): string => `
  import { entry, localAppendThread, localApplyThread } from ${moduleOf('../../src/raft/message.js')}
  import { RawNode } from ${moduleOf('../../src/raft/raw-node.js')}
  import { TestNode } from ${moduleOf('./node.js')}
  const { options } = new TestNode(1, { asyncStorageWrites: true })
  const data = new Uint8Array(0)
  class Log {
    last = 0
    initialState() { return options.storage.initialState() }
    firstIndex() { return 1 }
    lastIndex() { return this.last }
    term(index) { return index > this.last ? 'unavailable' : Math.min(index, 1) }
    entries(low, high) { return Array.from({ length: high - low }, (_, at) => entry({ term: 1, index: low + at }, 0, data)) }
  }
  const groups = Array.from({ length: 2_000 }, () =>
    [1, 2, 3].map(id => {
      const storage = new Log()
      return { storage, node: new RawNode({ ...options, id, storage }) }
    }),
  )
  function deliver(group, storage, messages) {
    for (const sent of messages) {
      if (sent.to === localAppendThread) storage.last = sent.entries.at(-1)?.index ?? storage.last
      if (sent.to === localAppendThread || sent.to === localApplyThread) deliver(group, storage, sent.responses)
      else group[sent.to - 1].node.step(sent)
    }
  }
  function settle(group) {
    for (let member; (member = group.find(({ node }) => node.hasReady())); ) {
      const { node, storage } = member
      const steady = ${take}
      if (steady === undefined) deliver(group, storage, node.ready().messages)
      else {
        storage.last = steady.entries.at(-1)?.index ?? storage.last
        for (const messages of [steady.messages, steady.responses, steady.apply?.responses ?? []]) deliver(group, storage, messages)
      }
    }
  }
  function writeToAll(rounds) {
    for (let round = 0; round < rounds; round++) for (const group of groups) {
      group[0].node.propose(data)
      settle(group)
    }
  }
  for (const group of groups) {
    group[0].node.campaign()
    settle(group)
  }
  writeToAll(3)
  gc()
  const before = oldBytes()
  writeToAll(5)
  const bytes = (oldBytes() - before) / 5 / groups.length
  if (!groups.flat().every(({ node }) => node.applied === 9)) throw new Error('a write was not applied')
  console.log(bytes)`

for (const [name, take] of Object.entries({ steadyReady: 'node.steadyReady()', ready: 'undefined' })) {
  void t.test(`writes that are spread over many groups leave little old garbage, with ${name}`, async t => {
    const bytes = await measure(groupsProgram(take))
    t.ok(bytes < 500, `${bytes} bytes for a write on three nodes`)
  })
}

t.test('a window of appends in flight frees its memory after a burst', async t => {
  const bytes = await measure(`
    import { Inflights } from ${moduleOf('../../src/raft/tracker/inflights.js')}
    globalThis.windows = Array.from({ length: 2_000 }, () => new Inflights(256, 0))
    gc()
    const before = oldBytes()
    for (const [at, window] of windows.entries()) {
      for (let index = 1; index <= 256; index++) window.add(index, 1)
      if (at % 2 === 0) window.freeUpTo(256)
      else window.reset()
    }
    gc()
    gc()
    console.log((oldBytes() - before) / windows.length)`)
  t.ok(bytes < 500, `${bytes} bytes for a window`)
})
