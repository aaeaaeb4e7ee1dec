import t from 'tap'
import { seed } from '../seed.js'
import { besiege } from './live-fuzz.js'

t.test(
  `hostile frames before and after Hello leave nothing behind (--seed=${seed} repeats; npm test -- --fuzz does millions)`,
  async t => {
    const { before, after, ended } = await besiege({ seed, count: 4_000 })
    t.same([before, after], [2_000, 2_000])
    t.ok(ended > 1_000, `${ended} connections were ended`)
  },
)
