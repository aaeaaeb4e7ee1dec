import t from 'tap'
import { ResponseWriter } from '../../../src/coprocessor/tipb/response-writer.js'
import { Fields } from './kit.js'

void t.test('nested messages keep their lengths across growing and finished buffers', async t => {
  const lent = Buffer.alloc(32 << 10)
  for (const sizes of [
    [],
    [10, 20],
    [lent.length - 12],
    [lent.length - 13, 1],
    [5, 40_000, 0, 20_000, 20_000, 3_000_000],
  ]) {
    const response = new ResponseWriter(() => undefined, lent, 32 << 10)
    const chunks = sizes.map((size, at) => Buffer.alloc(size, at + 1))
    const outer = response.open(11)
    let memory = 0
    for (const chunk of chunks) {
      const start = response.open(2)
      response.out.array(chunk)
      response.close(start)
      memory += response.endChunk()
    }
    response.close(outer)
    response.int(9, 300)
    const data = response.finish()
    const found = new Fields(data).message(11).bytes(2)
    t.ok(found.length === chunks.length && found.every((chunk, at) => chunk.equals(chunks[at]!)), sizes.join())
    t.equal(new Fields(data).int(9), 300)
    t.equal(data.buffer === lent.buffer, data.length <= lent.length, 'a small response stays in the lent memory')
    t.ok(memory >= sizes.reduce((sum, size) => sum + size, 0), 'its memory is reported')
  }
})
