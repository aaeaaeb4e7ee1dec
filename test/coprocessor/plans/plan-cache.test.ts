// A worker that keeps decoded plans responds as one that decodes each anew.
import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import type { Step } from '../../../src/coprocessor/plan/plan.js'
import { decodeDagRequest } from '../../../src/coprocessor/tipb/dag-request.js'
import { knobValues } from '../../../src/common/knobs.js'
import { DecodedCache, decodedCacheKnobs } from '../../../src/coprocessor/tipb/decoded-cache.js'
import { PlanCache } from '../../../src/coprocessor/tipb/plan-cache.js'
import { RequestType, runRequest } from '../../../src/coprocessor/tipb/request.js'
import { StatementFlag } from '../../../src/coprocessor/types/context.js'
import { PlanError } from '../../../src/coprocessor/types/errors.js'
import { fieldType, MysqlType } from '../../../src/coprocessor/types/field-type.js'
import { rounds } from '../../long.js'
import { seededRandom } from '../../raft/random.js'
import { seed } from '../../seed.js'
import { call, column, int, text, types } from '../evaluate.js'
import { ArraySource, dagRequest, environmentOf, finish } from './kit.js'

const random = seededRandom(seed)
const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
const datetime = fieldType(MysqlType.datetime)
const rows = Array.from({ length: 12 }, (_, at) => [at, ['a', 'A', '7x', null][at % 4]!])

/** Each choice changes the response to some plan. */
function randomPlan(): Uint8Array {
  const string = { ...types.text, collation: pick([-46, -45]) }
  const number = column(0, types.int)
  const name = column(1, string)
  const expression = pick([
    call('PlusInt', types.int, number, int(pick([1, 2]))),
    call('EQString', { ...types.int, collation: string.collation }, name, text(pick(['a', 'A']), string)),
    call('CastStringAsInt', types.int, name),
    call('FromUnixTime1Arg', datetime, call('CastIntAsDecimal', types.decimal, number)),
  ])
  const steps = pick<Step[]>([
    [{ step: 'projection', expressions: [expression, name] }],
    [{ step: 'filter', conditions: [expression] }],
    [{ step: 'limit', limit: pick([1, 5]), partitionBy: [] }],
    [{ step: 'topN', orderBy: [{ expression: name, descending: pick([true, false]) }], limit: 3, partitionBy: [] }],
    [
      {
        step: 'aggregation',
        aggregates: [{ name: 'count', argument: number, type: types.int }],
        groupBy: [name],
        isInputGrouped: false,
      },
    ],
  ])
  return dagRequest([types.int, string], steps, pick([[0], [1, 0]]))
    .int(8, pick([0, 1]))
    .int(4, pick([StatementFlag.truncateAsWarning, 0]))
    .int(3, pick([0, 3_600]))
    .bytes(11, pick(['', '', 'Asia/Tokyo']))
    .finish()
}

function attempt<T>(step: () => T): T | string {
  try {
    return step()
  } catch (error) {
    if (error instanceof PlanError) return error.message
    throw error
  }
}

const limits = knobValues(decodedCacheKnobs, undefined)
const { cachedBytesMax, cachedMessageBytesMax } = limits

void t.test(
  'plans that differ in flags, time zone, collation, constants or encoding get their own responses',
  async t => {
    const plans = new PlanCache(limits)
    const respond = (plan: Uint8Array, cache?: PlanCache): string =>
      Buffer.from(finish(runRequest(RequestType.dag, plan, environmentOf(new ArraySource(rows)), cache)).data).toString(
        'hex',
      )
    const all = Array.from({ length: 200 }, randomPlan)
    const responses = new Set<string>()
    const differences: string[] = []
    for (let round = 0; round < rounds(600, 20_000); round++) {
      const plan = pick(all)
      const expected = respond(plan)
      responses.add(expected)
      if (respond(plan, plans) !== expected) differences.push(Buffer.from(plan).toString('hex'))
    }
    t.same(differences.slice(0, 2), [])
    t.ok(responses.size > 40, `${responses.size} different responses`)
  },
)

void t.test('a change of any byte of a cached plan is seen, also in memory that is reused', async t => {
  const plans = new PlanCache(limits)
  const differences: string[] = []
  for (let round = 0; round < rounds(3, 100); round++) {
    const plan = randomPlan()
    for (let at = 0; at < plan.length; at++) {
      for (const bit of [1, 1, 0x40, 0x40]) {
        plan[at]! ^= bit
        const found = attempt(() => plans.decode(plan))
        const expected = attempt(() => decodeDagRequest(plan))
        if (!isDeepStrictEqual(found, expected)) differences.push(Buffer.from(plan).toString('hex'))
      }
    }
  }
  t.same(differences.slice(0, 2), [])
})

void t.test('an equal plan is decoded once, and one with other constants shares its scan', async t => {
  const plans = new PlanCache(limits)
  const decode = (limit: number) =>
    plans.decode(dagRequest([types.int], [{ step: 'limit', limit, partitionBy: [] }], [0]).finish())
  t.equal(decode(1), decode(1))
  t.equal(decode(2).plan.scan, decode(1).plan.scan)
})

void t.test('the cache is bounded', async t => {
  const cache = new DecodedCache<object>(limits)
  const get = (bytes: number, id: number): object => cache.get(Buffer.alloc(bytes, `${id},`), () => ({}))
  t.not(get(cachedMessageBytesMax + 1, 0), get(cachedMessageBytesMax + 1, 0))
  for (let id = 0; id < 100; id++) get(cachedMessageBytesMax, id)
  t.ok(cache.size > 0 && cache.size <= cachedBytesMax / cachedMessageBytesMax)
  for (let id = 0; id < 5_000; id++) get(8, id)
  t.ok(cache.size <= 1_024)
  t.equal(get(8, 4_999), get(8, 4_999))
})
