import t from 'tap'
import { containsKey, intersection, overlaps } from '../../src/common/keys/key-range.js'
import { keyText, textRangesOverlap } from '../../src/pd/core/key-text.js'

// In byte order. Each range knows the positions of its keys.
const keys = [[], [0], [1], [1, 0], [255]].map(bytes => Uint8Array.from(bytes))
const ranges = keys.flatMap((start, from) =>
  keys.map((end, to) => ({ start, end, held: keys.slice(from, to === 0 ? undefined : to) })),
)

t.test('every pair of ranges agrees with the sets of its keys', async t => {
  const wrong = []
  for (const left of ranges) {
    for (const right of ranges) {
      const shared = left.held.filter(key => right.held.includes(key))
      const both = intersection(left, right)
      const [leftText, rightText] = [left, right].map(({ start, end }) => ({
        start: keyText(start),
        end: keyText(end),
      }))
      const holds = {
        intersection: (both === undefined) === (shared.length === 0),
        containsKey: both === undefined || keys.every(key => containsKey(both, key) === shared.includes(key)),
        overlaps: left.held.length * right.held.length === 0 || overlaps(left, right) === shared.length > 0,
        text: textRangesOverlap(leftText!, rightText!) === overlaps(left, right),
      }
      if (Object.values(holds).includes(false)) wrong.push({ left, right, holds })
    }
  }
  t.strictSame(wrong, [])
})
