import t from 'tap'
import { Route } from '../../src/client/routing/route.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { regionContains } from '../../src/common/cluster/region.js'
import { fc } from '../fast-check.js'
import { makeRegion } from './kit.js'

const bytes = (minLength: number): fc.Arbitrary<Uint8Array> =>
  fc.array(fc.constantFrom(0, 0, 0, 1, 0xf7, 0xff), { minLength, maxLength: 19 }).map(list => Uint8Array.from(list))

t.test('a route holds a wire key exactly if its region contains the engine key', async t => {
  await fc.assert(
    fc.property(bytes(1), bytes(0), fc.nat(30), fc.nat(3), (key, other, cut, form) => {
      const near = encodeBytes(key).subarray(0, cut)
      const bound = [other, encodeBytes(other), near, Uint8Array.of(...near, ...other)][form]!
      return [{ startKey: bound }, { endKey: bound }].every(side => {
        const region = { ...makeRegion(1, '', ''), startKey: new Uint8Array(0), endKey: new Uint8Array(0), ...side }
        return new Route(region, undefined).holds(key) === regionContains(region, encodeBytes(key))
      })
    }),
    { numRuns: 2_000 },
  )
  t.pass()
})
