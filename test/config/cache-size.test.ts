import t from 'tap'
import { cacheBytesOf } from '../../src/config/cache-size.js'

const mib = 1 << 20
const gib = 2 ** 30

t.test('caches are as large as asked for, or a tenth of the memory within bounds', async t => {
  t.equal(cacheBytesOf(300 * mib, 2 * gib), 300 * mib)
  t.equal(cacheBytesOf(1, 2 * gib), mib)
  t.equal(cacheBytesOf(0, 5 * gib), gib / 2)
  t.equal(cacheBytesOf(0, 256 * mib), 64 * mib, 'a small machine')
  t.equal(cacheBytesOf(0, 256 * gib), gib, 'a large one: whoever has it to himself says so')
  t.ok(cacheBytesOf(0) >= 64 * mib && cacheBytesOf(0) <= gib, 'this machine')
})
