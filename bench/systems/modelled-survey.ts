import type { Env } from '../../src/common/env.js'
import { ok } from '../../src/common/result.js'
import { CoverDigests, rangesOf } from '../../src/meta/cover-digest.js'
import { sha256 } from '../../src/runtime/process/sha256.js'
import { surveyLocks } from '../../src/server/store/lock-survey.js'
import { keysEnd, numberOf, shapeOf, type ModelRegion } from '../../src/sim/pd-model/model-region.js'
import type { StoreApi } from '../../src/store/api.js'
import type { RpcHandler } from '../../src/transport/api.js'
import type { Txns } from '../../src/txn/txn-service.js'

type Range = Pick<ModelRegion, 'start' | 'end'>

/** The index of the first part that ends after the key. */
function partAt(parts: readonly Range[], key: number): number {
  let first = 0
  for (let behind = parts.length; first < behind;) {
    const middle = (first + behind) >>> 1
    if (key < parts[middle]!.end) behind = middle
    else first = middle + 1
  }
  return first
}

/**
 * The lock survey of a store without locks.
 *
 * Real stores hash the borders of their regions at the same time, each on its own core. The modelled ones share a thread, on which a
 * million hashes would outlast PD's timeout. But the borders inside a part cancel out whatever their hash is, so they get a cheap one.
 * PD receives digests of the same size, and comes to the same verdict. Lists of ranges come from a real store's code.
 */
export const modelledSurvey =
  (led: ReadonlySet<ModelRegion>, env: Env): RpcHandler<'SurveyLocks'> =>
  (request, respond, context) => {
    const spans = rangesOf(request.spans ?? [new Uint8Array(), new Uint8Array()])
    const parts = spans.map(({ start, end }) => ({ start: numberOf(start), end: numberOf(end) || keysEnd }))
    if (request.wantsDigests !== true) {
      const asked = [...led].filter(({ start, end }) => (parts[partAt(parts, start)]?.start ?? keysEnd) < end)
      const store = { peers: () => asked.map(region => ({ role: 'leader', region: shapeOf(region) })) }
      const isFree: Txns['isFree'] = (_region, _maxTs, done) => done(true)
      return surveyLocks(store as unknown as StoreApi, env, { isFree } as Txns)(request, respond, context)
    }
    const digests = new CoverDigests(spans, request.maxTs, sha256)
    const words = new Int32Array(digests.bytes.buffer)
    const addInner = (at: number, border: number): void => {
      const mixed = Math.imul(border ^ (border >>> 15), 0x2c1b3c6d)
      words[(at * words.length) / parts.length]! ^= Math.imul(mixed ^ (mixed >>> 12), 0x297a2d39)
    }
    for (const { start, end } of led) {
      for (let at = partAt(parts, start); (parts[at]?.start ?? keysEnd) < end; at++) {
        // The leader of a part's first key adds the real hashes of both its ends.
        if (start <= parts[at]!.start) digests.add(spans[at]!)
        else addInner(at, start)
        if (end < parts[at]!.end) addInner(at, end)
      }
    }
    respond(ok({ clean: [], digests: digests.bytes }))
  }
