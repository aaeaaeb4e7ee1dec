import t from 'tap'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'

t.test('a small record after a large one does not move the batch again', async t => {
  const key = new Uint8Array(20)
  const writer = new BatchWriter().put(Cf.Default, key, new Uint8Array(6e6))
  const { buffer } = writer.view()
  t.ok(writer.put(Cf.Raft, key, key).view().buffer === buffer)
})
