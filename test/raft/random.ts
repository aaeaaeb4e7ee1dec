import type { Random } from '../../src/common/env.js'
import { seededRandom as seededFloats } from '../../src/verify/random.js'

export function seededRandom(seed: number): Random {
  const float = seededFloats(seed)
  return {
    float,
    below: bound => Math.floor(float() * bound),
    bytes: count => new Uint8Array(count).map(() => float() * 2 ** 32),
  }
}
